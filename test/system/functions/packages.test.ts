/** The real packages for which Bun has substitutes work in functions and services as on Node. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { bundledPreload } from '../../../src/runtime/fixes/names.ts'
import { preloadSource } from '../../../src/runtime/fixes/source.ts'
import { sharedFnd } from '../../e2e/fnd.ts'
import { deployFiles } from '../../e2e/project.ts'
import { writeFiles } from '../../files.ts'
import { fixtures, printedBy, type Servers, startServers } from '../../runtime/fixes/servers.ts'
import { generated } from '../services/generate.ts'

setDefaultTimeout(300_000)

const fnd = sharedFnd()
let servers: Servers
beforeAll(async () => {
  servers = await startServers()
})
afterAll(() => servers[Symbol.dispose]())

const others = [
  ...['ws@8.23.4', 'utf-8-validate@6.2.0', 'stripe@23.4.0', 'form-data@4.0.7'],
  ...['abort-controller@3.0.0', 'isomorphic-fetch@3.0.0'],
]

const files = {
  'server.mjs': `import { createServer } from 'node:http'
    import { json } from 'node:stream/consumers'
    import { WebSocketServer } from 'ws'
    import run from './clients.mjs'
    const server = createServer(async (request, response) =>
      response.end(request.method === 'POST' ? JSON.stringify(await run(await json(request))) : ''))
    new WebSocketServer({ server }).on('connection', peer => peer.send(typeof peer._receiver))
    server.listen(process.env.PORT)`,
}

async function install(undici: string, nodeFetch: string): Promise<string> {
  const names = [`undici@${undici}`, `node-fetch@${nodeFetch}`, ...others]
  const script = `echo {} > package.json; npm install --ignore-scripts ${names.join(' ')}`
  const dir = join(fnd.dir, 'project', undici)
  cpSync(await generated('substituted', script), dir, { recursive: true, verbatimSymlinks: true })
  cpSync(fixtures, dir, { recursive: true })
  return dir
}

function firstMessageOf(url: string): Promise<unknown> {
  const socket = new WebSocket(url.replace('http', 'ws'))
  return new Promise(resolve => {
    socket.onmessage = ({ data }) => resolve(data)
    socket.onclose = ({ code }) => resolve(`closed with ${code}`)
  }).finally(() => socket.close())
}

test.each([
  ['6.29.2', '2.7.0'],
  ['7.30.5', '3.3.2'],
  ['8.14.1', '3.3.2'],
])('undici %s and node-fetch %s', async (undici, nodeFetch) => {
  const dir = await install(undici, nodeFetch)
  writeFiles(dir, files)
  const kinds = {
    function: [join(dir, 'server.mjs')],
    service: [dir, '--start', 'node server.mjs', '--runtime', 'embedded'],
  }
  for (const [name, args] of Object.entries(kinds)) {
    const url = await deployFiles(fnd, {}, ...args, '--name', name, '--memory', '512')
    expect(await (await fetch(url, { method: 'POST', body: servers.settings })).json()).toEqual({
      'undici: proxy': 'the proxy',
      'undici: CA': 'body',
      'undici: timeout': { error: 'UND_ERR_HEADERS_TIMEOUT' },
      'undici: lookup': { error: 'GUARD' },
      'fetch: proxy': 'the proxy',
      'node-fetch: agent': 'the proxy',
      'node-fetch: CA': 'body',
      'node-fetch: lookup': { error: 'GUARD' },
      'node-fetch: size': { error: 'max-size' },
      'node-fetch: gzip': 250_000,
      'node-fetch: redirects': { error: 'max-redirect' },
      'node-fetch: abort': { error: 'aborted' },
      'node-fetch: form': [true, true],
      'isomorphic-fetch: size': { error: 'max-size' },
      'ws: lookup': { error: 'GUARD' },
      'ws: compression and maxPayload': ['permessage-deflate', 4000, 1009],
      'stripe: webhook': 'paid',
    })
    expect(await firstMessageOf(url)).toBe('object')
  }

  writeFiles(dir, { [bundledPreload]: preloadSource })
  const onBun = [process.execPath, '--preload', join(dir, bundledPreload)]
  const scripts = ['dispatchers.mjs', 'default-agent.mjs'].map(name => join(dir, name))
  const [dispatched, byDefault] = await Promise.all(
    scripts.map(script => printedBy(...onBun, script, servers.settings)),
  )
  const reference = join(dir, 'dispatchers.mjs')
  expect(dispatched).toEqual(await printedBy('node', reference, servers.settings, 'own'))
  expect(byDefault).toMatchObject({ loaded: 'Bun', configured: 'node', reset: 'Bun' })
})
