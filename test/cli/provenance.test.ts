/** The CLI believes only fnd. */
import { beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { FndClient } from '../../src/cli/client.ts'
import { ownCommandVersion } from '../../src/store/state/codec.ts'
import { sharedFnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { runCli } from './run-cli.ts'

setDefaultTimeout(120_000)

const fnd = sharedFnd({ FND_SPARE_WORKERS: '0' })
beforeAll(async () => {
  const version = async () => (await fetch(`${fnd.url}/version`)).headers.get('fnd-cluster-version')
  await until(async () => (await version()) === `${ownCommandVersion}`)
})

const serve = (fetch: (request: Request) => Response | Promise<Response>) =>
  Bun.serve({ hostname: '127.0.0.1', port: 0, fetch })

function clientAt({ url }: { readonly url: URL }): FndClient {
  const config = { isUrlGiven: true, ca: '', token: fnd.token, dataDirs: [], stateDir: '' }
  return new FndClient({ ...config, url: url.origin })
}

function forward(request: Request, headers: Record<string, string> = {}): Promise<Response> {
  return fetch(fnd.url + new URL(request.url).pathname, {
    method: request.method,
    headers: { authorization: `Bearer ${fnd.token}`, ...headers },
  })
}

test.each([
  ['JSON', () => Response.json({ items: [], version: '1', commit: 'a' })],
  ['no content', () => new Response(null, { status: 204 })],
  ['404', () => Response.json({ message: 'not found' }, { status: 404 })],
])('a server that responds with %s is not believed, and gets no change', async (_, respond) => {
  const methods = new Set<string>()
  using other = serve(({ method }) => methods.add(method) && respond())
  for (const method of ['GET', 'PUT', 'DELETE']) {
    const sent = clientAt(other).send('/fnd/v1/tokens/ci', { method })
    await expect(sent).rejects.toThrow('does not respond like an fnd server')
  }
  expect([...methods]).toEqual(['GET'])
})

test('a command fails, and reports no success', async () => {
  using other = serve(() => Response.json({ hello: 'shop' }))
  const server = { url: other.url.origin, token: 'any' }
  expect(await runCli(['tokens', 'revoke', 'ci'], { server })).toMatchObject({
    exitCode: 1,
    stdout: '',
  })
})

test('a proxy may not respond in place of fnd to a part of the requests', async () => {
  using proxy = serve(request => (request.method === 'GET' ? forward(request) : Response.json({})))
  const client = clientAt(proxy)
  expect(await client.request('GET /v2/apps')).toEqual({ items: [] })
  await expect(client.request('DELETE /fnd/v1/tokens/:name', { name: 'ci' })).rejects.toThrow(
    'like an fnd server',
  )
})

test('a function that has the host name cannot pass for fnd', async () => {
  const headers = "{ 'fnd-cluster-version': '7', 'fnd-applied-index': '1' }"
  const source = `export default { fetch: () => Response.json({ items: [] }, { headers: ${headers} }) }`
  const image = await fnd.upload({ source })
  const deploy = { app: 'shop', name: 'f', image, has_trigger: true, host: 'fn.example' }
  await fnd.api('POST', '/fnd/v1/deploys', deploy)
  using proxy = serve(request => forward(request, { host: 'fn.example' }))
  for (const method of ['GET', 'DELETE']) {
    await expect(clientAt(proxy).send('/v2/apps', { method })).rejects.toThrow('an app responded')
  }
  await fnd.api('DELETE', '/v1/apps/shop')
})

test.each([
  ['marks no response', {}],
  ['shows an older version', { 'fnd-cluster-version': '11' }],
])('a server that %s is called too old, and gets no change', async (_, headers) => {
  const methods = new Set<string>()
  using old = serve(async request => {
    methods.add(request.method)
    const response = await forward(request)
    return new Response(await response.text(), { status: response.status, headers })
  })
  for (const method of ['GET', 'DELETE']) {
    const sent = clientAt(old).send('/fnd/v1/tokens', { method })
    await expect(sent).rejects.toThrow('too old for this client, which needs fnd 0.9.0 or later')
  }
  expect([...methods]).toEqual(['GET'])
})
