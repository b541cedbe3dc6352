/** A project loads the same files as a function, as a service, and under Node. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { execFileSync } from 'node:child_process'
import { mkdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { Fnd } from '../../e2e/fnd.ts'
import { command, deployFiles } from '../../e2e/project.ts'
import { writeFiles } from '../../files.ts'
import { until } from '../../until.ts'

let fnd: Fnd
beforeAll(async () => {
  fnd = await Fnd.start()
})
afterAll(() => fnd[Symbol.asyncDispose]())

/** Each of the files exports its own name as `id`. */
function packageAt(dir: string, fields: object, ...files: string[]): Record<string, string> {
  const codeOf = (file: string) =>
    `${file.endsWith('.mjs') ? 'export const id' : 'exports.id'} = '${dir}/${file}'`
  return Object.fromEntries([
    [`node_modules/${dir}/package.json`, JSON.stringify(fields)],
    ...files.map(file => [`node_modules/${dir}/${file}`, codeOf(file)]),
  ])
}

const names = [
  ...['ws', 'ws/lib/websocket', 'undici', 'node-fetch', 'isomorphic-fetch', '@vercel/fetch'],
  ...['abort-controller', 'abort-controller/polyfill', 'utf-8-validate', 'ffi'],
  ...['ws', 'undici', 'node-fetch'].map(name => `next/dist/compiled/${name}`),
  ...['pay', 'pay/parts/a', '#socket', '#crypto'],
]
const dual = (stem: string) => ({ import: `./${stem}.mjs`, require: `./${stem}.js` })
const subpaths = (...paths: string[]) =>
  Object.fromEntries(paths.map(path => [path, `${path === '.' ? './index' : path}.js`]))
const compiled = ['ws', 'undici', 'node-fetch'].map(name => `./dist/compiled/${name}`)
const store = '.pnpm/client@1/node_modules'

const project = {
  'package.json': JSON.stringify({
    scripts: { start: 'node server.mjs' },
    imports: {
      '#socket': 'ws',
      '#crypto': { browser: './web.cjs', bun: './web.cjs', default: './node.cjs' },
    },
  }),
  'web.cjs': `exports.id = 'web'`,
  'node.cjs': `exports.id = 'node'`,
  ...packageAt(
    'ws',
    { exports: { '.': dual('index'), ...subpaths('./lib/websocket') } },
    'index.js',
    'index.mjs',
    'lib/websocket.js',
  ),
  ...packageAt('undici', {}, 'index.js'),
  ...packageAt('node-fetch', { main: 'lib', module: 'esm.mjs' }, 'lib/index.js', 'esm.mjs'),
  ...packageAt('isomorphic-fetch', {}, 'index.js'),
  ...packageAt('@vercel/fetch', {}, 'index.js'),
  ...packageAt('utf-8-validate', {}, 'index.js'),
  ...packageAt('ffi', {}, 'index.js'),
  ...packageAt(
    'abort-controller',
    { exports: subpaths('.', './polyfill') },
    'index.js',
    'polyfill.js',
  ),
  ...packageAt('next', { exports: subpaths(...compiled) }, ...compiled.map(path => `${path}.js`)),
  ...packageAt(
    'pay',
    {
      exports: {
        '.': { bun: dual('web'), worker: dual('web'), default: dual('node') },
        './parts/*': {
          import: { bun: './*.web.js', node: './*.js', default: './*.web.js' },
          default: './*.js',
        },
      },
    },
    ...['web.js', 'web.mjs', 'node.js', 'node.mjs', 'a.js', 'a.web.js'],
  ),
  ...packageAt('nested/node_modules/ws', {}, 'index.js'),
  'node_modules/nested/package.json': '{ "main": "index.mjs" }',
  'node_modules/nested/index.mjs': `export { id } from 'ws'`,
  ...packageAt(`${store}/undici`, {}, 'index.js'),
  [`node_modules/${store}/client/index.js`]: `exports.ids = async () =>
    [require('undici').id, (await import(/* a comment */ "undici")).id]`,
  'node_modules/sniffer/index.js': `exports.id =
    typeof self !== "undefined" && self.document === undefined ? 'browser' : 'node'`,
  'required.cjs': `module.exports = [${names.map(name => `require('${name}').id`)},
    ...${JSON.stringify(names)}.map(name => module.require(name).id)]`,
  'load.mjs': `export const load = name => import(name), help = "import(name) or 'import(a)'"`,
  'ids.mjs': `${names.map((name, at) => `import { id as id${at} } from '${name}'`).join('\n')}
    import { id as nested } from 'nested'
    import { id as sniffed } from 'sniffer'
    import client from 'client'
    import required from './required.cjs'
    import { load } from './load.mjs'
    const idsOf = async modules => (await Promise.all(modules)).map(one => one.id)
    export default {
      imported: [${names.map((_, at) => `id${at}`)}],
      dynamic: await idsOf([${names.map(name => `import('${name}')`)}]),
      computed: await idsOf(${JSON.stringify(names)}.map(load)),
      linked: await client.ids(),
      texts: ["import 'ws'", \`import(name)\`],
      required, nested, sniffed,
    }`,
  'child.mjs': `import { parentPort } from 'node:worker_threads'
    import ids from './ids.mjs'
    if (parentPort) parentPort.postMessage(ids)
    else process.send(ids, () => process.disconnect())`,
  'handler.mjs': `import { fork } from 'node:child_process'
    import { once } from 'node:events'
    import { Worker } from 'node:worker_threads'
    import main from './ids.mjs'
    const child = new URL('./child.mjs', import.meta.url)
    const resultOf = async one =>
      (await Promise.all([once(one, 'message'), once(one, 'exit')]))[0][0]
    export default async () =>
      ({ main, thread: await resultOf(new Worker(child)),
        child: await resultOf(fork(child.pathname)) })`,
  'print.mjs': `import run from './handler.mjs'; console.log(JSON.stringify(await run()))`,
  'server.mjs': `import { createServer } from 'node:http'
    import run from './handler.mjs'
    createServer(async (request, response) =>
      response.end(request.method === 'POST' ? JSON.stringify(await run()) : ''))
      .listen(process.env.PORT)`,
}

function write(name: string, files: Record<string, string>): string {
  const dir = join(fnd.dir, 'project', name)
  mkdirSync(dir, { recursive: true })
  writeFiles(dir, files)
  return dir
}

async function resultOf(target: string, name: string, ...flags: string[]): Promise<unknown> {
  const url = await deployFiles(fnd, {}, target, '--name', name, '--memory', '512', ...flags)
  return (await fetch(url, { method: 'POST' })).json()
}

test.each([
  ['function', 'handler.mjs'],
  ['service', '.'],
])('a %s loads what Node loads, also in threads and children', async (kind, target) => {
  const dir = write(kind, project)
  symlinkSync(`${store}/client`, join(dir, 'node_modules/client'))
  const onNode = JSON.parse(execFileSync('node', ['print.mjs'], { cwd: dir, encoding: 'utf8' }))
  expect(onNode.thread.nested).toBe('nested/node_modules/ws/index.js')
  expect(await resultOf(join(dir, target), kind, '--runtime', 'embedded')).toEqual(onNode)
})

test('a true build for Bun stays, and so does a substitute that is not installed', async () => {
  const exports = { browser: './web.js', bun: './bun.js', default: './node.js' }
  const dir = write('kept', {
    ...packageAt('ws', {}, 'index.js'),
    ...packageAt('fast', { exports }, 'web.js', 'bun.js', 'node.js'),
    'main.ts': `import { id } from 'fast'; import * as ws from 'ws'; import get from 'node-fetch'
      export default () => [id, ws.id ?? 'substitute', typeof get]`,
  })
  const main = join(dir, 'main.ts')
  expect(await resultOf(main, 'kept')).toEqual(['fast/bun.js', 'ws/index.js', 'function'])
  const overridden = await resultOf(main, 'overridden', '--override', 'preloads=[]')
  expect(overridden).toEqual(['fast/bun.js', 'ws/index.js', 'function'])
  // Like the bundles of 0.8.0, this one does not ask for the preload.
  const unpatched = await resultOf(main, 'unpatched', '--no-patch')
  expect(unpatched).toEqual(['fast/bun.js', 'substitute', 'function'])
})

test("a function's fetch honours a dispatcher, also for the function's own server", async () => {
  const dir = write('guarded', {
    'main.cjs': `const key = Symbol.for('undici.global' + 'Dispatcher.1')
      const call = () => fetch('http://localhost:3000/ping')
        .then(one => one.text(), error => error.cause.message)
      require('http').createServer(async (request, response) => {
        if (request.method !== 'POST') return response.end('pong')
        const before = await call()
        globalThis[key] = { dispatch: (_, handler) => handler.onError(new Error('refused')) }
        response.end(JSON.stringify([before, await call()]))
      }).listen(3000)`,
  })
  expect(await resultOf(join(dir, 'main.cjs'), 'guarded')).toEqual(['pong', 'refused'])
})

test("fetch warns of an agent of Bun's substitute, and sends the request", async () => {
  const dir = write('stored', {
    'main.ts': `import { Agent } from 'undici'
      const dispatcher = new Agent()
      export default async () => (await fetch('${fnd.url}/healthz', { dispatcher })).status`,
  })
  expect(await resultOf(join(dir, 'main.ts'), 'stored', '--app', 'old', '--no-patch')).toBe(200)
  const warning = 'fetch ignores the dispatcher Agent'
  await until(async () => (await command(fnd, 'logs', 'old/stored')).includes(warning), warning)
})
