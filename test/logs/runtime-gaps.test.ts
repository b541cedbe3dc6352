import { describe, expect, test } from 'bun:test'
import { systemClock } from '../../src/base/time/clock.ts'
import { nodeHintFor } from '../../src/logs/exceptions/runtime-gaps.ts'
import type { OutputSource } from '../../src/logs/local/instance-output.ts'
import { sourceOf } from '../../src/logs/local/log-line.ts'
import { CallOutput } from '../../src/logs/local/output.ts'
import { openServer } from '../api/access/server.ts'
import { InProcessWorkspace } from '../deploy/in-process-workspace.ts'
import { until } from '../until.ts'

const certain = 'fnd: the embedded runtime lacks this feature of Node; deploy with --runtime node'
const possible = expect.stringMatching(/if the name is right, deploy with --runtime node$/)

/** Runs a module that must fail, and returns the hints for what it prints. */
async function hintsFor(source: string): Promise<string[]> {
  const module = `import crypto from 'node:crypto'\n${source}`
  const child = Bun.spawn([process.execPath, '--no-install', '-e', module], { stderr: 'pipe' })
  const lines = (await child.stderr.text()).split('\n')
  expect(await child.exited).toBe(1)
  return [...new Set(lines.flatMap(line => nodeHintFor(line) ?? []))]
}

const chaCha = `crypto.createCipheriv('chacha20-poly1305', 'k'.repeat(32), 'nonce')`
const ed448 = `require('node:crypto').generateKeyPairSync('ed448')`

describe('the errors of the embedded runtime', () => {
  test.each([
    ed448,
    `crypto.generateKeyPairSync('ec', { namedCurve: 'secp256k1' })`,
    `crypto.createECDH('secp256k1')`,
    `tls.createSecureContext({ dhparam: 'auto' })`,
    'new v8.Serializer()',
    `process.binding('tcp_wrap')`,
    `const session = new (require('node:inspector/promises').Session)()
      session.connect()
      await session.post('HeapProfiler.enable')`,
    `import 'node:sea'`,
    `require('node:test/reporters')`,
    `import { registerHooks } from 'node:module'; registerHooks({})`,
    `import { queryObjects } from 'v8'; queryObjects(Object)`,
  ])('%s points to Node', async source => {
    expect(await hintsFor(source)).toEqual([certain])
  })

  test.each([chaCha, `crypto.createHash('sm3')`, `crypto.getDiffieHellman('modp2')`])(
    '%s points to Node if the name is right',
    async source => {
      expect(await hintsFor(source)).toEqual([possible])
    },
  )

  test.each([
    `throw new Error('refunds are not yet implemented')`,
    `throw Object.assign(new Error('abstract'), { code: 'ERR_NOT_IMPLEMENTED' })`,
    `import 'node:seal'`,
    `require('no-such-package')`,
    `import { readFiel } from 'node:fs'; readFiel()`,
    `crypto.generateKeyPairSync('ec', { namedCurve: 'P-255' })`,
    `crypto.createECDH('P-255')`,
    `crypto.createPrivateKey('no key')`,
    `crypto.createCipheriv('aes-256-cbc', 'short', 'short')`,
  ])('%s is an ordinary error', async source => {
    expect(await hintsFor(source)).toEqual([])
  })
})

describe('the log of an instance', () => {
  const error = 'Error: Unknown cipher'
  const embedded = { image: 'bundle:1' }

  test.each<[object, 'stdout' | 'stderr', string, number]>([
    [embedded, 'stderr', error, 1],
    [embedded, 'stdout', '{"level":50,"err":{"message":"Unknown cipher"}}', 1],
    [embedded, 'stdout', '{"level":30,"msg":"Unknown cipher"}', 0],
    [embedded, 'stdout', error, 0],
    [{ ...embedded, nodeRange: '*' }, 'stderr', error, 0],
    [{ image: 'node:22' }, 'stderr', error, 0],
  ])('of %j that repeats on %s %p has %d hints', async (spec, stream, line, count) => {
    const limits = { callLogBytesMax: 1000, logBytesMax: 2 ** 20 }
    const output = new CallOutput({ limits, clock: systemClock })
    await using _ = output.store
    const copied: string[] = []
    const source = { ...sourceOf({ fnId: 'f' }), ...spec } as OutputSource
    output.open('i', source, ({ bytes }) => copied.push(Buffer.from(bytes).toString()))
    await output.output('i', stream, Buffer.from(`${line}\n${line}\n`))
    expect(copied).toEqual([line, ...Array(count).fill(possible), line])
  })
})

test('calls, failed starts and services point to Node, unless they run there', async () => {
  const fnd = await openServer()
  await using _ = { [Symbol.asyncDispose]: () => fnd.close() }
  using user = new InProcessWorkspace(fnd, {
    'call.js': `export default () => ${ed448}`,
    'start.js': `${ed448}\nexport default () => 'never'`,
    'misspelt.js': `import { createCipheriv } from 'node:crypto'
      export default () => createCipheriv('chacha', 'key', 'nonce')`,
    'web/Procfile': 'web: node web.cjs',
    'web/web.cjs': `try { ${ed448} } catch (error) { console.error(error) }
      require('node:http').createServer((_, response) => response.end()).listen(process.env.PORT)`,
  })
  await user.ok('deploy misspelt.js --app gaps --runtime node')
  await user.fails('call gaps/misspelt')
  await user.ok('deploy call.js --app gaps')
  await user.fails('call gaps/call')
  await user.fails('deploy start.js --app gaps')
  await user.ok('deploy web --app gaps --runtime embedded')
  await user.ok('call gaps/web')
  const hints = async () =>
    (await user.ok('logs gaps')).split('\n').filter(one => one.includes(certain))
  await until(async () => (await hints()).length === 3, 'each log has its hint')
  const onNode = await user.ok('logs gaps/misspelt')
  expect(onNode).toContain('Unknown cipher')
  expect(onNode).not.toContain('--runtime node')
})
