/** What Node would forbid is forbidden on the embedded runtime too, or its deploy is refused. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { sharedFnd } from '../e2e/fnd.ts'
import { Workspace } from './workspace.ts'

setDefaultTimeout(120_000)
const fnd = sharedFnd()

const probes = {
  'probe.mjs': `export async function probe() {
      const own = import.meta.url
      const disguised = own.replace('file', ' Fi\\tLE')
      const inputs = [own, disguised, new URL(own), new Request(own), { url: own }, [own]]
      const results = [...inputs, 's3://127.0.0.1/key'].map(one =>
        fetch(one).then(() => 'read', error => error.name + ': ' + error.message))
      return [...new Set(await Promise.all(results)), await (await fetch('data:,ok')).text()].join()
    }`,
  'thread.mjs': `import { probe } from './probe.mjs'
    process.getBuiltinModule('node:worker_threads').parentPort.postMessage(await probe())`,
  'child.mjs': "import { probe } from './probe.mjs'; console.log(await probe())",
  'all.mjs': `import { execFileSync } from 'node:child_process'
    import { once } from 'node:events'
    import { Worker as Thread } from 'node:worker_threads'
    import { probe } from './probe.mjs'
    const [thread, child] = ['thread', 'child'].map(one => import.meta.dirname + '/' + one + '.mjs')
    export default async () => [
      await probe(),
      (await once(new Thread(thread), 'message'))[0],
      (await once(new Worker(thread), 'message'))[0].data,
      execFileSync(process.execPath, [child]),
      execFileSync('bun', [child], { env: { PATH: process.env.PATH } }),
      Bun.spawnSync([process.execPath, child]).stdout,
    ].map(one => String(one).trim()).join('\\n')`,
  'server.mjs': `import { createServer } from 'node:http'
    import all from './all.mjs'
    createServer(async (_, response) => response.end(await all())).listen(process.env.PORT)`,
}

test.each([
  ['function', '--entry all.mjs'],
  ['service', '--runtime embedded'],
])('fetch reads no file in a %s, its threads or its children', async (name, flags) => {
  using user = new Workspace(fnd, { ...probes, Procfile: 'web: node server.mjs' })
  await user.ok(`deploy . --app fetches --name ${name} --memory 512 ${flags}`)
  const results = (await user.get(`/t/fetches/${name}`)).split('\n')
  expect(results).toEqual(Array(6).fill('TypeError: fetch failed,ok'))
})

const clients = {
  'required.cjs': `exports.required = [
      require('node-fetch'), require('node-fetch').default, require('undici').fetch,
      require('isomorphic-fetch'), require('@vercel/fetch')(),
      require('next/dist/compiled/node-fetch'),
    ]`,
  'all.mjs': `import nodeFetch, { Headers } from 'node-fetch'
    import undici, { fetch, request } from 'undici'
    import { required } from './required.cjs'
    const clients = [nodeFetch, fetch, undici.fetch, (await import('undici')).fetch, ...required]
    export default async () => {
      const refusals = [...clients, request].map(one => one(import.meta.url).catch(e => e.message))
      const url = process.env.FND_URL + '/healthz'
      const statuses = clients.map(async one => (await one(url, { headers: new Headers() })).status)
      return [...new Set(await Promise.all([...refusals, ...statuses]))].join()
    }`,
}

test.each([
  ['function', '--entry all.mjs'],
  ['service', '--runtime embedded'],
])("Bun's substitutes for missing packages read no file in a %s", async (name, flags) => {
  const files = { ...clients, 'server.mjs': probes['server.mjs'], Procfile: 'web: node server.mjs' }
  using user = new Workspace(fnd, files)
  await user.ok(`deploy . --app substitutes --name ${name} ${flags}`)
  expect(await user.get(`/t/substitutes/${name}`)).toBe('fetch failed,200')
})

test('the cause of a refused file URL says how to read files', async () => {
  const code = 'export default () => fetch(import.meta.url).catch(error => error.cause.message)'
  using user = new Workspace(fnd, { 'cause.mjs': code })
  await user.ok('deploy cause.mjs --app fetches')
  expect(await user.get('/t/fetches/cause')).toContain('file: URLs; read files with node:fs')
})

test('fnd run tries a function that a deploy would refuse for its middleware', async () => {
  using user = new Workspace(fnd, {
    'package.json': '{}',
    'functions/_middleware.js': 'export const onRequest = () => new Response("", { status: 401 })',
    'functions/pay.js': 'export const onRequest = () => new Response("paid")',
  })
  const { stdout, stderr } = await user.run('run functions/pay.js', { stdin: '{}' })
  expect(stdout, stderr).toContain('paid')
})

const start = 'node --permission --allow-fs-read=* --allow-net server.js'
const restricted = {
  Procfile: 'web: npm start',
  'package.json': JSON.stringify({ scripts: { start } }),
  'server.js': `require('http')
    .createServer((_, response) => response.end(String(process.permission?.has('child'))))
    .listen(process.env.PORT)`,
}

test('a service with --permission runs only on Node', async () => {
  using user = new Workspace(fnd, restricted)
  const deploy = 'deploy . --app strict --name web'
  const refusal = 'web has --permission in the script start of package.json'
  expect(await user.fails(`${deploy} --runtime embedded --no-check`)).toContain(refusal)
  expect(await user.fails(`${deploy} --mode function`)).toContain('a function would ignore')
  user.write({ 'package.json': JSON.stringify({ scripts: { start }, engines: { node: '1' } }) })
  expect(await user.fails(deploy)).toContain(refusal)
  expect(await user.fails(`${deploy} --runtime node`)).toContain('it needs Node 1')

  user.write(restricted)
  await user.ok(deploy)
  expect(await user.get('/t/strict/web/')).toBe('false')
  expect(await user.fails('fns update strict/web --runtime embedded')).toContain(refusal)
})

test('NODE_OPTIONS cannot ask the embedded runtime for --permission', async () => {
  using user = new Workspace(fnd, { 'a.ts': "export default () => 'a'" })
  const refusal = 'a has --permission in NODE_OPTIONS'
  const variable = 'NODE_OPTIONS=--experimental-permission'
  expect(await user.fails(`deploy a.ts --app options --config ${variable}`)).toContain(refusal)
  await user.ok('deploy a.ts --app options')
  expect(await user.fails(`config set options ${variable}`)).toContain(refusal)
})
