/** Small programs that rely on ordinary runtime behaviour, deployed by the compiled fnd. */

import { afterEach, beforeAll, describe, expect, test } from 'bun:test'
import { mkdirSync, readFileSync, symlinkSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { until } from '../until.ts'
import { binary, programOf, raw, sharedFnd } from './fnd.ts'
import { command, deployFiles, type Files } from './project.ts'
import { growthBytes, upload } from './transfer.ts'

const mib = 2 ** 20

const fnd = sharedFnd({ FND_HOT_START_TIMEOUT_MSECS: '60000' })
beforeAll(async () => {
  mkdirSync(join(fnd.dir, 'project'))
})
// Without control groups, the node polls the memory of every instance, which adds up.
afterEach(async () => {
  for (const { id } of (await fnd.api('GET', '/v2/apps')).items) {
    await fnd.api('DELETE', `/v2/apps/${id}`)
  }
})

/** Writes the files to the directory `name`, and deploys `target` in it as `default/<name>`. */
function deploy(name: string, files: Files, target = 'main.ts', ...flags: string[]) {
  const moved = Object.entries(files).map(([path, content]) => [`${name}/${path}`, content])
  const args = [`${name}/${target}`, '--app', 'default', '--name', name, ...flags]
  return deployFiles(fnd, Object.fromEntries(moved), ...args)
}

const textAt = async (url: string, init?: RequestInit) => (await fetch(url, init)).text()
const jsonAt = async (url: string, init?: RequestInit) => JSON.parse(await textAt(url, init))

function logWith(name: string, text: string): Promise<string> {
  return until(async () => {
    const log = await command(fnd, 'logs', name)
    return log.includes(text) && log
  }, `the log of ${name} has "${text}"`)
}

describe('files and modules', () => {
  test('a module reads text and WebAssembly relative to import.meta', async () => {
    const url = await deploy('assets', {
      'main.ts': `import { readFileSync } from 'node:fs'
        const motto = readFileSync(import.meta.dirname + '/motto.txt', 'utf8')
        const wasm = readFileSync(new URL('./lib/empty.wasm', import.meta.url))
        export default () => [motto, WebAssembly.validate(wasm)]`,
      'motto.txt': 'keep going',
      'lib/empty.wasm': Buffer.from('\0asm\x01\0\0\0'),
    })
    expect(await jsonAt(url)).toEqual(['keep going', true])
  })

  test('CommonJS finds files by __filename, __dirname and the working directory', async () => {
    const files = {
      'index.js': `const read = path => require('fs').readFileSync(path, 'utf8')
        module.exports = () => [
          __filename === require('path').resolve('index.js'),
          read(__dirname + '/tables/a.tsv'),
          read('tables/b.tsv'),
        ]`,
      'tables/a.tsv': 'first',
      'tables/b.tsv': 'second',
    }
    expect(await jsonAt(await deploy('commonjs', files, '.'))).toEqual([true, 'first', 'second'])
  })

  test('modules with top-level await load statically, and from a directory listing', async () => {
    const files = {
      'index.ts': `import { readdirSync } from 'node:fs'
        import { base } from './base'
        const dir = import.meta.dirname + '/plugins/'
        export default async () => {
          const loading = readdirSync(dir).sort().map(file => import(dir + file))
          return [base, ...(await Promise.all(loading)).map(plugin => plugin.value)]
        }`,
      'base.ts': 'export const base = await Bun.sleep(1).then(() => 10)',
      'plugins/half.ts': `import { base } from '../base'; export const value = await (base / 2)`,
      'plugins/twice.js': `import { base } from '../base.ts'; export const value = base * 2`,
    }
    expect(await jsonAt(await deploy('plugins', files, '.'))).toEqual([10, 5, 20])
  })

  test('a workspace member imports a sibling package and a file outside itself', async () => {
    const modules = join(fnd.dir, 'project/workspace/node_modules')
    mkdirSync(modules, { recursive: true })
    symlinkSync('../libs/units', join(modules, 'units'))
    const files = {
      'package.json': '{ "workspaces": ["apps/*", "libs/*"] }',
      'apps/scale/package.json': '{ "main": "weigh.ts", "dependencies": { "units": "*" } }',
      'apps/scale/weigh.ts': `import { unit } from 'units'
        import { tare } from '../../common/tare'
        export default () => tare + unit`,
      'libs/units/package.json': '{ "name": "units", "exports": "./si.ts" }',
      'libs/units/si.ts': `export const unit: string = 'kg'`,
      'common/tare.ts': 'export const tare = 3',
    }
    expect(await textAt(await deploy('workspace', files, 'apps/scale'))).toBe('3kg')
  })

  test('decorators get their metadata from a tsconfig.json that extends a package', async () => {
    const url = await deploy('decorators', {
      'tsconfig.json': JSON.stringify({
        extends: 'team-settings/base.json',
        compilerOptions: { paths: { '~/*': ['./lib/*'] } },
      }),
      'node_modules/team-settings/package.json': '{ "name": "team-settings" }',
      'node_modules/team-settings/base.json': JSON.stringify({
        compilerOptions: { experimentalDecorators: true, emitDecoratorMetadata: true },
      }),
      'lib/clock.ts': 'export class Clock {}',
      'main.ts': `import 'reflect-metadata'
        import { Clock } from '~/clock'
        const seen: unknown[] = []
        const param = (_target: object, method: string, at: number) => void seen.push(method, at)
        class Alarm { set(@param clock: Clock, hour: number) {} }
        const types = Reflect.getMetadata('design:paramtypes', Alarm.prototype, 'set')
        export default () => [...seen, ...types.map(type => type.name)]`,
    })
    expect(await jsonAt(url)).toEqual(['set', 0, 'Clock', 'Number'])
  })

  test("a package loads its platform's native addon, and another its data files", async () => {
    // The addon is msgpackr's, in a package for one platform that has no entry module.
    const require = createRequire(import.meta.resolve('msgpackr-extract'))
    const addon = require('node-gyp-build-optional-packages').path(dirname(require.resolve('.')))
    const url = await deploy('packages', {
      'main.ts': `import { extractStrings } from 'unpack'
        import glyphs from 'glyphs'
        // These bytes are the string "ok" in MessagePack.
        const packed = Uint8Array.of(0xa2, 0x6f, 0x6b).buffer
        export default () => [extractStrings(0, 3, packed), glyphs('serif')]`,
      'node_modules/unpack/package.json': '{ "optionalDependencies": { "unpack-linux": "1" } }',
      'node_modules/unpack/index.js': `const file = 'unpack-' + process.platform + '/addon.node'
        exports.extractStrings = require(file).extractStrings`,
      'node_modules/unpack-linux/package.json': '{ "name": "unpack-linux" }',
      'node_modules/unpack-linux/addon.node': readFileSync(addon),
      'node_modules/glyphs/package.json': '{ "name": "glyphs" }',
      'node_modules/glyphs/index.js': `module.exports = name =>
        require('fs').readFileSync(__dirname + '/fonts/' + name + '.dat', 'utf8')`,
      'node_modules/glyphs/fonts/serif.dat': 'widths',
    })
    expect(await jsonAt(url)).toEqual(['ok', 'widths'])
  })

  test('an import of a package that was not deployed contacts no registry', async () => {
    const requests: string[] = []
    using registry = Bun.serve({
      hostname: '127.0.0.1',
      port: 0,
      fetch(request) {
        requests.push(request.url)
        return new Response(null, { status: 404 })
      },
    })
    // Code that names Bun.which is started with its config, so the runtime sees the registry.
    const source = `export const which = Bun.which
      export default name => import(name).then(() => 'imported', error => error.message)`
    const config = ['--config', `BUN_CONFIG_REGISTRY=${registry.url}`]
    const url = await deploy('no-install', { 'main.ts': source }, 'main.ts', ...config)
    expect(await textAt(url, { method: 'POST', body: 'not-deployed' })).toContain('Cannot find')
    expect(requests).toEqual([])
  })
})

describe('the process of a function', () => {
  test('NODE_ENV defaults to production, and config set changes or empties variables', async () => {
    const url = await deploy('variables', {
      'main.ts': `const { stage } = await import(\`./stages/\${process.env.NODE_ENV}.ts\`)
        export default () => [process.env.NODE_ENV, stage, process.env.SUFFIX ?? 'unset']`,
      'stages/production.ts': `export const stage = 'live'`,
      'stages/review.ts': `export const stage = 'draft'`,
    })
    expect(await jsonAt(url)).toEqual(['production', 'live', 'unset'])
    await command(fnd, 'config', 'set', 'default/variables', 'NODE_ENV=review', 'SUFFIX=')
    expect(await jsonAt(url)).toEqual(['review', 'draft', ''])
  })

  test('fork runs a deployed script, with arguments, messages and an exit code', async () => {
    const url = await deploy('fork', {
      'main.ts': `import { fork } from 'node:child_process'
        import { once } from 'node:events'
        export default async () => {
          const child = fork(import.meta.dirname + '/child.js', ['pre'])
          const exited = once(child, 'exit')
          child.send('fix')
          const [word] = await Promise.race([once(child, 'message'), exited])
          child.send('exit')
          return [word, (await exited)[0]]
        }`,
      'child.js': `process.on('message', text =>
        text === 'exit' ? process.exit(9) : process.send(process.argv[2] + text))`,
    })
    expect(await jsonAt(url)).toEqual(['prefix', 9])
  })

  test('a program gets the variable that makes Python write its output at once', async () => {
    const server = `Bun.serve({
      unix: process.env.FN_LISTENER.slice('unix:'.length),
      fetch: () => new Response(process.env.PYTHONUNBUFFERED),
    })`
    expect(await textAt((await fnd.deploy('unbuffered', programOf(server))).url)).toBe('1')
  })
})

describe('failures', () => {
  /** The compiler removes these three lines, so a line number of its output would differ. */
  const types = 'type Row = {\n  total: number\n}\n'

  test('a deploy of code that throws while loading fails with the source line', async () => {
    const source = `${types}throw new Error('no licence')\nexport default () => 1`
    await expect(deploy('unloadable', { 'main.ts': source })).rejects.toThrow(/main\.ts:4\b/)
  })

  test("a failed call's stack trace has the source line", async () => {
    const source = `${types}export default () => {\n  throw new Error('no rows')\n}`
    expect((await fetch(await deploy('throws', { 'main.ts': source }))).status).toBe(502)
    expect(await logWith('throws', 'main.ts:')).toMatch(/main\.ts:5\b/)
  })

  test('the log keeps what a call printed before it blocked and timed out', async () => {
    const source = `export default input => {
      if (input !== 'block') return 'warm'
      console.log('about to block')
      Bun.sleepSync(600_000)
    }`
    const { url } = await fnd.deploy('blocks', { source }, { timeout: 3 })
    await until(async () => (await textAt(url)) === 'warm', 'an instance is running')
    expect((await fetch(url, { method: 'POST', body: 'block' })).status).toBe(504)
    expect(await logWith('blocks', 'about to block')).toContain('stdout about to block')
  })

  test("fnd call fails when the function's own response has an error status", async () => {
    const source = `export default { fetch: () => new Response('sold out', { status: 500 }) }`
    await fnd.deploy('refuses', { source })
    const args = [binary, 'call', 'refuses', '--url', fnd.url]
    const child = Bun.spawn(args, { env: fnd.environment, stdout: 'ignore', stderr: 'pipe' })
    expect([await child.exited, await child.stderr.text()]).toEqual([
      1,
      expect.stringContaining('500'),
    ])
  })
})

describe('servers and handlers', () => {
  test('Bun.serve keeps static routes, parameters and its fallback', async () => {
    const url = await deploy('bun-routes', {
      'main.ts': `Bun.serve({
        routes: {
          '/ping': new Response('pong'),
          '/rooms/:room': { PUT: ({ params }) => new Response('booked ' + params.room) },
        },
        fetch: request => new Response('other ' + new URL(request.url).pathname),
      })`,
    })
    expect(await textAt(`${url}/ping`)).toBe('pong')
    expect(await textAt(`${url}/rooms/12`, { method: 'PUT' })).toBe('booked 12')
    expect(await textAt(`${url}/cellar`)).toBe('other /cellar')
  })

  test('an Express app that is only exported serves its routes', async () => {
    const source = `module.exports = require('express')()
      .get('/rooms/:room', (req, res) => res.json(req.params))`
    const url = await deploy('express', { 'app.js': source }, 'app.js')
    expect(await jsonAt(`${url}/rooms/12`)).toEqual({ room: '12' })
  })

  test('the ws package shares a server with HTTP, at a path of its own', async () => {
    const url = await deploy('ws', {
      'main.ts': `import { createServer } from 'node:http'
        import { WebSocketServer } from 'ws'
        const server = createServer((_, res) => res.end('page')).listen(3000)
        new WebSocketServer({ server, path: '/shout' }).on('connection', peer =>
          peer.on('message', text => peer.send(String(text).toUpperCase())))`,
    })
    expect(await textAt(url)).toBe('page')
    const socket = new WebSocket(`${url.replace('http', 'ws')}/shout`)
    const received = await new Promise(resolve => {
      socket.onopen = () => socket.send('hey')
      socket.onmessage = ({ data }) => resolve(data)
      socket.onclose = ({ code }) => resolve(`closed with ${code}`)
    })
    socket.close()
    expect(received).toBe('HEY')
  })

  test('a Lambda event has the headers, the raw query, and repeated values joined', async () => {
    const url = await deploy('lambda', {
      'main.ts': `export const handler = async event =>
        [event.headers['x-tenant'], event.rawQueryString, event.queryStringParameters]`,
    })
    const event = await jsonAt(`${url}?tag=a&tag=b%20c`, { headers: { 'X-Tenant': 'north' } })
    expect(event).toEqual(['north', 'tag=a&tag=b%20c', { tag: 'a,b c' }])
  })

  test.each([
    ['google-script', { start: 'functions-framework --target=greet' }],
    ['google-plain', {}],
  ])("Google's framework starts the function that it registered: %s", async (name, scripts) => {
    const framework = 'node_modules/@google-cloud/functions-framework'
    const bin = join(fnd.dir, 'project', name, 'node_modules/.bin')
    mkdirSync(bin, { recursive: true })
    symlinkSync(`../../${framework}/cli.js`, join(bin, 'functions-framework'))
    const files = {
      'package.json': JSON.stringify({ main: 'index.js', scripts }),
      'index.js': `const functions = require('@google-cloud/functions-framework')
        functions.http('greet', (req, res) => res.end('greeted ' + req.url))`,
      // A stand-in for the package: a registry, and a command that serves one of its entries.
      [`${framework}/package.json`]: '{ "bin": { "functions-framework": "cli.js" } }',
      [`${framework}/index.js`]: 'exports.http = (name, handler) => { exports[name] = handler }',
      [`${framework}/cli.js`]: `#!/usr/bin/env node
        const options = { target: { type: 'string' }, source: { type: 'string', default: '.' } }
        const { target, source } = require('util').parseArgs({ options }).values
        require(require('path').resolve(source))
        require('http').createServer(require('./index.js')[target]).listen(process.env.PORT)`,
    }
    expect(await textAt(`${await deploy(name, files, '.')}?a`)).toBe('greeted /?a')
  })
})

describe('HTTP', () => {
  test('a compressed upstream response can be returned as it is', async () => {
    const text = 'squeeze me '.repeat(100)
    using upstream = Bun.serve({
      hostname: '127.0.0.1',
      port: 0,
      fetch: () => new Response(Bun.gzipSync(text), { headers: { 'content-encoding': 'gzip' } }),
    })
    const source = `export default { fetch: () => fetch('${upstream.url}') }`
    expect(await textAt((await fnd.deploy('relay', { source })).url)).toBe(text)
  })

  test('a response header keeps a last byte that is a space in Latin-1', async () => {
    // These are the UTF-8 bytes of "voilà".
    const source = String.raw`export default {
      fetch: () => new Response('', { headers: { 'x-word': 'voil\xc3\xa0' } }) }`
    await fnd.deploy('bytes', { source })
    const { text } = await raw(fnd.port, 'GET /t/e2e/bytes HTTP/1.0\r\n\r\n')
    expect(text).toContain(': voil\xc3\xa0\r\n')
  })

  test('a client that is still sending an oversized admin request receives the 413', async () => {
    const body = ' '.repeat(6 * mib)
    const head = [
      'POST /v2/apps HTTP/1.1',
      'host: localhost',
      'connection: close',
      `authorization: Bearer ${fnd.token}`,
      'content-type: application/json',
      `content-length: ${body.length}`,
    ].join('\r\n')
    // A premature close loses the response only some of the time.
    for (const _ of [1, 2, 3]) {
      expect((await raw(fnd.port, `${head}\r\n\r\n${body}`)).status).toBe(413)
    }
  })

  test('a large body streams through /invoke, and neither side holds it in memory', async () => {
    const size = 320 * mib
    const source = `export default { async fetch({ body }) {
      let bytes = 0
      for await (const chunk of body) bytes += chunk.byteLength
      return Response.json({ bytes, rss: process.memoryUsage.rss() })
    } }`
    const { id } = await fnd.deploy('sink', { source }, { memory: 128, timeout: 100 })
    const head = `POST /invoke/${id} HTTP/1.1\r\nhost: localhost\r\n`
    const { growth, result } = await growthBytes(fnd.pid, () =>
      upload(fnd.port, head, size, { isChunked: false }),
    )
    const { bytes, rss } = JSON.parse(result.tail.slice(result.tail.lastIndexOf('{')))
    expect([result.status, bytes]).toEqual([200, size])
    expect(Math.max(growth, rss)).toBeLessThan(size / 2)
  })
})
