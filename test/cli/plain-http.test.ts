/** The network is faked: requests for other hosts are recorded, and go to a node on loopback. */
import { afterEach, beforeEach, expect, spyOn, test } from 'bun:test'
import { fetchWithToken } from '../../src/cli/connection/token-fetch.ts'
import { serverOfFile } from '../api/access/server.ts'
import { temporaryDir } from '../store/sample.ts'
import { runInProcess } from './in-process.ts'

const server = await serverOfFile({ FND_PUBLIC_URL: 'http://public.test' })

const far = 'http://far.test:8080'
const realFetch = globalThis.fetch
let resources: DisposableStack
let home: string
/** The requests for other hosts. */
let sent: { readonly url: string; readonly headers: Headers }[]
/** The target to which each host redirects. */
let redirects: Record<string, string>

beforeEach(() => {
  resources = new DisposableStack()
  home = resources.use(temporaryDir()).path
  sent = []
  redirects = {}
  const send = async (url: string, init: RequestInit) => {
    const { hostname, pathname, search } = new URL(url)
    if (!hostname.endsWith('.test')) return realFetch(url, init)
    sent.push({ url, headers: new Headers(init.headers) })
    const target = redirects[hostname]
    if (target !== undefined) return Response.redirect(target + pathname, 307)
    return realFetch(server.url + pathname + search, init)
  }
  resources.use(spyOn(globalThis, 'fetch').mockImplementation(send as typeof fetch))
})
afterEach(() => resources.dispose())

function run(line: string, env: Record<string, string> = {}) {
  return runInProcess(line.split(' '), { env: { HOME: home, ...env } })
}

test.each([
  `whoami --url ${far} --token t`,
  'apps list --url far.test --token t',
  'logs shop/web --follow --url http://[2001:db8::1] --token t',
  `console --url ${far} --token t`,
  `rotate admin-token --url ${far} --token t`,
  `login ${far} --token t`,
  `import fn --from ${far} --from-token t`,
])('fnd %s sends nothing', async line => {
  const { exitCode, stderr } = await run(line)
  expect([exitCode, sent]).toEqual([2, []])
  expect(stderr).toContain('is plain HTTP')
})

test('the variable allows it, and HTTPS or a request without a token needs nothing', async () => {
  const env = { FND_URL: far, FND_TOKEN: server.root }
  expect((await run('whoami', { ...env, FND_ALLOW_HTTP: '0' })).exitCode).toBe(2)
  expect((await run('whoami', { ...env, FND_ALLOW_HTTP: '1' })).exitCode).toBe(0)
  expect((await run('whoami --url https://far.test', env)).exitCode).toBe(0)
  expect((await run(`version --url ${far}`)).exitCode).toBe(0)
})

test('a context remembers the permission, for its own URL only', async () => {
  const login = `login ${far} --token ${server.root}`
  for (const line of [`${login} --allow-http`, 'whoami', `whoami --url ${far}`, 'logout', login])
    expect([line, (await run(line)).exitCode]).toEqual([line, 0])
  expect((await run('whoami --url http://other.test --token t')).exitCode).toBe(2)
  await run('context remove far.test:8080')
  expect((await run(login)).exitCode).toBe(2)
})

test('a call with a token avoids a public URL that is plain HTTP', async () => {
  const { id } = await server.ok('POST /v2/apps', { name: 'shop' })
  const annotations = { 'fnd.io/private': true }
  await server.ok('POST /v2/fns', { app_id: id, name: 'job', image: 'job:1', annotations })
  const { exitCode } = await run(`call shop/job --async -d x --url ${server.url}`, {
    FND_TOKEN: server.root,
  })
  expect([exitCode, sent]).toEqual([0, []])
})

test('a redirect takes no token to plain HTTP, nor to another origin', async () => {
  const request = { method: 'POST', body: 'secret', headers: { 'fnd-invoke-key': 't' } }
  redirects = { 'down.test': far, 'over.test': 'https://far.test' }
  await expect(fetchWithToken('https://down.test/', request, {})).rejects.toThrow('plain HTTP')
  await fetchWithToken('https://over.test/', request, {})
  expect(sent.map(({ url, headers }) => [url, headers.has('fnd-invoke-key')])).toEqual([
    ['https://down.test/', true],
    ['https://over.test/', true],
    ['https://far.test/', false],
  ])
})

test("a request for this machine does not go to the environment's proxy", async () => {
  const fetch = () => new Response('proxy')
  await using proxy = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch })
  const module = Bun.resolveSync('../../src/cli/connection/token-fetch.ts', import.meta.dir)
  const script = `const { fetchWithToken } = await import('${module}')
    console.log(await (await fetchWithToken('${server.url}/version', {}, {})).text())`
  const child = Bun.spawn([process.execPath, '-e', script], { env: { HTTP_PROXY: proxy.url.href } })
  expect(await child.stdout.text()).toContain('"version"')
})
