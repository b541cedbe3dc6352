/** Unusual but valid HTTP clients, and the response details that such clients rely on. */
import { afterAll, expect, test } from 'bun:test'
import { Fnd, RawConnection, raw } from './fnd.ts'

const fnd = await Fnd.start()
const withCors = await Fnd.start({ FND_CORS_ORIGINS: '*' })
afterAll(() => Promise.all([fnd, withCors].map(server => server[Symbol.asyncDispose]())))

const servers = [
  ['without CORS', fnd],
  ['with CORS', withCors],
] as const

test('a client that half-closes its connection gets a response', async () => {
  await fnd.deploy('slow', { source: 'export default () => Bun.sleep(300).then(() => "all")' })
  using connection = new RawConnection(fnd.port)
  connection.socket.end('GET /t/e2e/slow HTTP/1.1\r\nhost: x\r\n\r\n')
  expect(await connection.read(undefined)).toMatch(/^HTTP\/1\.1 200 .*all$/s)
})

test('the first value of a repeated query parameter is used', async () => {
  await fnd.appId('shop')
  const { items } = await fnd.api('GET', '/v2/apps?name=shop&name=other')
  expect(items).toMatchObject([{ name: 'shop' }])
})

test.each([
  ['a handler', 'export default input => "[" + input + "]"'],
  [
    'a server of Node',
    `import { createServer } from 'node:http'
    createServer(async (req, res) => res.end('[' + (await req.toArray()) + ']')).listen(3000)`,
  ],
  ['a fetch', 'export default { fetch: async r => new Response("[" + (await r.text()) + "]") }'],
])('the body of a GET reaches %s', async (kind, source) => {
  const name = kind.replace(/\W/g, '-')
  await fnd.deploy(name, { source })
  for (const rest of [
    'content-length: 2\r\n\r\nhi',
    'transfer-encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n',
  ]) {
    using connection = new RawConnection(fnd.port)
    connection.send(`GET /t/e2e/${name} HTTP/1.1\r\nhost: x\r\n${rest}`)
    expect(await connection.read(/[\]}]/)).toContain('[hi]')
  }
})

test.each(servers)('a large response states its length %s', async (_, server) => {
  const source = `export default { fetch: request =>
    new Response(new Uint8Array(50e6), { status: Number(request.url.slice(-3)) }) }`
  const { url } = await server.deploy('large', { source }, { memory: 1024 })
  for (const status of [200, 206]) {
    const response = await fetch(`${url}?${status}`)
    expect(response.headers.get('content-length')).toBe('50000000')
    expect([response.status, (await response.bytes()).length]).toEqual([status, 50e6])
  }
})

test.each(servers)('header names are spelled as in Fn %s', async (_, server) => {
  const source = 'export default { fetch: () => new Response("", { headers: { "x-own": "1" } }) }'
  await server.deploy('own', { source })
  const namesAt = async (path: string) =>
    (await raw(server.port, `GET ${path} HTTP/1.0\r\n\r\n`)).text.match(/^[\w-]+(?=: )/gm)
  expect(await namesAt('/version')).toContain('Content-Type')
  expect(await namesAt('/t/e2e/none')).toContain('Fn-Call-Id')
  expect(await namesAt('/t/e2e/own')).toContainValues(['Fn-Call-Id', 'x-own'])
})
