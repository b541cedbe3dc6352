/** Runs scripts on Bun with the preload, as a service and the runtime of 0.8.0 do. */
import { afterAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import { bundledPreload } from '../../../src/runtime/fixes/names.ts'
import { preloadSource } from '../../../src/runtime/fixes/source.ts'
import { writeFiles } from '../../files.ts'
import { temporaryDir } from '../../store/sample.ts'
import { fixtures, printedBy, startServers } from './servers.ts'

const dir = temporaryDir()
afterAll(() => dir[Symbol.dispose]())
writeFiles(dir.path, { [bundledPreload]: preloadSource })
const preload = join(dir.path, bundledPreload)
const onBun = (...args: string[]) => printedBy(process.execPath, '--preload', preload, ...args)

test("fetch with a dispatcher gives the results of undici's fetch on Node", async () => {
  using servers = await startServers()
  const script = join(fixtures, 'dispatchers.mjs')
  const onNode = await printedBy('node', script, servers.settings, 'own')
  expect(onNode).toMatchObject({
    'global proxy': 'the proxy',
    'global guard': ['TypeError', 'fetch failed', 'GUARD'],
  })
  expect(await onBun(script, servers.settings)).toEqual(onNode)
})

test("only a configured global dispatcher replaces Bun's fetch", async () => {
  using servers = await startServers()
  expect(await onBun(join(fixtures, 'default-agent.mjs'), servers.settings)).toEqual({
    loaded: 'Bun',
    configured: 'node',
    withTls: expect.stringContaining(`cannot combine Bun's option "tls"`),
    reset: 'Bun',
  })
})

test('Node can load the copy in a bundle', async () => {
  expect(await printedBy('node', '-r', preload, '-p', '"{}"')).toEqual({})
})

test("a project's own compiler still gets a file that imports a substitute", async () => {
  writeFiles(dir.path, {
    'node_modules/ws/index.js': `exports.id = 'installed'`,
    'source.js': `import ws from 'ws'`,
    'main.cjs': `require.extensions['.js'] = (compile => (module, path) =>
      path.endsWith('source.js')
        ? module._compile("exports.compiled = require('ws').id", path)
        : compile(module, path))(require.extensions['.js'])
      console.log(JSON.stringify(require('./source.js')))`,
  })
  expect(await onBun(join(dir.path, 'main.cjs'))).toEqual({ compiled: 'installed' })
})
