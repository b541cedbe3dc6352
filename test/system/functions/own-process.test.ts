/** Real packages that rely on their process: its listeners, its pid and its host name. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from 'bun:test'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { command, deployFiles } from '../../e2e/project.ts'
import { until } from '../../until.ts'
import { patient } from '../on-node/servers.ts'
import { generated } from '../services/generate.ts'

setDefaultTimeout(300_000)

const packages = '@sentry/node@11.32.0 proper-lockfile@4.1.2 uniqid@5.4.0'

const envelopes: string[] = []
const sentry = Bun.serve({
  hostname: '127.0.0.1',
  port: 0,
  async fetch(request) {
    envelopes.push(await request.text())
    return Response.json({})
  },
})

let fnd: Fnd
beforeAll(async () => {
  const script = `echo {} > package.json; npm install --ignore-scripts ${packages}`
  const installed = await generated('own-process', script)
  fnd = await Fnd.start(patient)
  cpSync(installed, join(fnd.dir, 'project'), { recursive: true, verbatimSymlinks: true })
})
afterAll(async () => {
  await sentry.stop(true)
  await fnd[Symbol.asyncDispose]()
})

const textOf = async (url: string, body = '') => (await fetch(url, { method: 'POST', body })).text()

/** Reports the pid, the host name, and the address that this name resolves to. */
const identitySource = `import { lookup } from 'node:dns/promises'
import { hostname } from 'node:os'
const identity = [process.pid, hostname(), (await lookup(hostname(), 4)).address].join(' ')
`

function expectDistinct(identities: readonly string[]): void {
  const column = (at: number) => new Set(identities.map(text => text.split(' ')[at]))
  expect([column(0).size, column(1).size]).toEqual([identities.length, identities.length])
  expect([...column(2)]).toEqual(['127.0.0.1'])
}

describe.each(['embedded', 'node'])('on the runtime %s', runtime => {
  function deploy(name: string, code: string, ...flags: string[]): Promise<string> {
    const file = `${runtime}-${name}.mjs`
    return deployFiles(fnd, { [file]: code }, file, '--runtime', runtime, ...flags)
  }
  const logsOf = (name: string) => command(fnd, 'logs', `default/${runtime}-${name}`)
  const reported = (text: string) =>
    until(() => envelopes.some(one => one.includes(text)), `Sentry has got "${text}"`)

  test('Sentry gets rejections and crashes, also of the start', async () => {
    const code = `import * as Sentry from '@sentry/node'
      Sentry.init({ dsn: 'http://key@127.0.0.1:${sentry.port}/1' })
      if (process.env.BROKEN) throw new Error(process.env.BROKEN)
      const name = process.env.FN_FN_NAME
      const id = crypto.randomUUID()
      export default input => {
        if (input === 'reject') Promise.reject(new Error('rejected on ' + name))
        if (input === 'throw') setTimeout(() => { throw new Error('thrown on ' + name) }, 50)
        return id
      }`
    const url = await deploy('sentry', code, '--memory', '512')
    const id = await textOf(url, 'reject')
    await reported(`rejected on ${runtime}-sentry`)
    expect(await textOf(url, 'throw')).toBe(id)
    await reported(`thrown on ${runtime}-sentry`)
    // Sentry ends the process only if no other listener might want to go on.
    await until(async () => (await logsOf('sentry')).includes('the instance ended: exit code 1'))

    const broken = deploy('sentry', code, '--config', `BROKEN=no start on ${runtime}`)
    await expect(broken).rejects.toThrow(`no start on ${runtime}`)
    await reported(`no start on ${runtime}`)
  })

  test('proper-lockfile releases its lock, so that the next instance starts', async () => {
    const code = `import lockfile from 'proper-lockfile'
      lockfile.lockSync('/data', { lockfilePath: '/data/lock', stale: 600_000 })
      setInterval(() => {}, 1000)
      export default input => {
        if (input === 'throw') setTimeout(() => { throw new Error('crash') }, 50)
        return process.env.COLOUR ?? 'none'
      }`
    const url = await deploy('lock', code, '--volume', '/data')
    expect(await textOf(url)).toBe('none')
    await command(fnd, 'config', 'set', `default/${runtime}-lock`, 'COLOUR=blue')
    expect(await textOf(url, 'throw')).toBe('blue')
    await until(async () => (await logsOf('lock')).includes('the instance ended: exit code 1'))
    expect(await textOf(url)).toBe('blue')
    expect(await logsOf('lock')).not.toMatch(/ELOCKED|killed the instance/)
  })

  test('uniqid makes no id twice in instances that run at the same time', async () => {
    const code = `${identitySource}import uniqid from 'uniqid'
      export const handler = async event => {
        await new Promise(resolve => setTimeout(resolve, Number(event.body) - Date.now()))
        return { identity, ids: Array.from({ length: 1000 }, () => uniqid()) }
      }`
    const url = await deploy('ids', code, '--min-instances', '4')
    const at = String(Date.now() + 3000)
    const results = await Promise.all(
      [1, 2, 3, 4].map(async () => JSON.parse(await textOf(url, at))),
    )
    expect(new Set(results.flatMap(({ ids }) => ids)).size).toBe(4000)
    expectDistinct([...new Set(results.map(({ identity }) => identity))])
  })

  test("the code's own listeners decide what an error or SIGTERM does", async () => {
    const code = `const seen = []
      process.on('uncaughtException', (error, origin) => seen.push(error.message + ' ' + origin))
      process.prependOnceListener('SIGTERM', () => setTimeout(() => console.log('cleaned up'), 200))
      process.on('exit', code => console.log('exit listener', code))
      export default async () => {
        setTimeout(() => { throw new Error('thrown') })
        setTimeout(() => Promise.reject(new Error('rejected')), 20)
        while (seen.length < 2) await new Promise(resolve => setTimeout(resolve, 10))
        return seen.sort().join()
      }`
    const url = await deploy('own', code, '--idle-timeout', '1')
    expect(await textOf(url)).toBe('rejected unhandledRejection,thrown uncaughtException')
    await until(async () => (await logsOf('own')).includes('exit listener 0'))
    expect(await logsOf('own')).toContain('cleaned up')
    expect(await logsOf('own')).not.toMatch(/Uncaught|Unhandled/)
  })
})

test('the host name resolves without a network too', async () => {
  const files = { 'alone.mjs': `${identitySource}export default () => identity` }
  const url = await deployFiles(fnd, files, 'alone.mjs', '--network', 'none')
  expect(await textOf(url)).toMatch(/^\d{3,} fnd-\S+ 127\.0\.0\.1$/)
})

test('instances get their pids where /proc/sys is read-only, as in a container', async () => {
  await using own = new Fnd(patient)
  const script = 'mount --bind -o ro /proc/sys /proc/sys && exec "$0"'
  await own.start('unshare', ['--mount', 'sh', '-c', script, binary])
  const files = { 'boxed.mjs': `${identitySource}export default () => identity` }
  expect(await textOf(await deployFiles(own, files, 'boxed.mjs'))).toMatch(/^\d{3,} fnd-/)
})

test('web processes and workers differ across nodes, and keep a name with state', async () => {
  await using cluster = await LocalCluster.start(3, patient)
  const node = cluster.node(0)
  const files = {
    'site/package.json': '{}',
    'site/Procfile': 'web: node main.mjs\nworker: node main.mjs\n',
    'site/main.mjs': `${identitySource}import { createServer } from 'node:http'
      console.log('identity', identity)
      if (process.env.FND_PROCESS) setInterval(() => {}, 1000)
      else createServer((req, res) => res.end(identity)).listen(process.env.PORT)`,
  }
  const deployAs = (name: string) => ['site', '--app', 'site', '--name', name, '--processes']
  const identitiesOf = (name: string, count: number) =>
    until(async () => {
      const logs = await command(node, 'logs', `site/${name}`)
      const found = [...logs.matchAll(/identity (\S+ \S+ \S+)/g)].map(([, text = '']) => text)
      return found.length >= count && found
    }, `${count} processes have started`)
  await deployFiles(node, files, ...deployAs('web'), 'worker=6', '--min-instances', '3')
  expectDistinct(await identitiesOf('web', 9))

  await deployFiles(node, {}, ...deployAs('db'), 'worker=2', '--volume', 'data')
  const stateful = await identitiesOf('db', 3)
  expectDistinct(stateful)
  const names = stateful.map(text => text.split(' ')[1]).sort()
  expect(names).toEqual(['fnd-db-worker-1', 'fnd-db-worker-2', 'localhost'])
})
