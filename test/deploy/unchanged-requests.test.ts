/** What an app sees of a request's path, query and conditions. */
import { expect, test } from 'bun:test'
import { connect } from 'node:net'
import { sharedFnd } from '../e2e/fnd.ts'
import { readAll } from '../http/serve.ts'
import { rawGet } from './raw-get.ts'
import { sharedWorkspace } from './workspace.ts'

const node = sharedFnd()
const work = sharedWorkspace(node, {
  'api.cjs': `require('http').createServer(({ url, headers }, response) => {
    if ((headers['if-match'] ?? '"v1"') !== '"v1"') response.statusCode = 412
    if (headers['if-none-match'] === '"v1"') response.statusCode = 304
    response.setHeader('etag', '"v1"').setHeader('content-type', 'text/plain')
    response.end(url.padEnd(2000))
  }).listen(3000)`,
  'web.js': 'export default { fetch: request => new Response(request.url) }',
  'lambda.js': `export const handler = async event =>
    ({ statusCode: 200, body: event.rawQueryString })`,
})

test('--keep-prefix passes the prefix on, and the deploy says what the app sees', async () => {
  const seen = async (path: string, headers = {}) =>
    (await rawGet(node.url, path, headers)).text.trim()
  const host = 'shop.example'
  const deploy = `deploy api.cjs --app shop --host ${host}/api/*`
  expect(await work.ok(deploy)).toContain('/api/x as /x; if it expects /api/x, set --keep-prefix')
  expect(await seen('/api/users', { host })).toBe('/users')
  const output = await work.ok(`${deploy} --keep-prefix`)
  expect(output).toContain(`${host}:${node.port}/api/x as /api/x`)
  expect(output).toContain('/t/shop/api/x as /api/x')
  expect(await seen('/api?a', { host })).toBe('/api?a')
  expect(await seen('/t/shop/api/users')).toBe('/api/users')
})

test.each(['api.cjs', 'web.js', 'lambda.js'])('%s gets the query as it was sent', async file => {
  const query = `a='b'&c="<d>"&e=%7e%zz+{|}\\^/../?`
  await work.ok(`deploy ${file} --app query --name ${file[0]}`)
  const socket = connect(node.port, '127.0.0.1')
  socket.write(`GET /t/query/./${file[0]}?${query} HTTP/1.0\r\nhost: localhost\r\n\r\n`)
  expect((await readAll(socket)).trim()).toEndWith(query)
})

test('the tag of a compressed response works in conditions', async () => {
  await work.ok('deploy api.cjs --app tags --compress')
  const send = (headers = {}, method = 'GET') =>
    rawGet(node.url, '/t/tags/api', { 'accept-encoding': 'gzip', ...headers }, method)
  const { etag } = (await send()).headers
  expect(etag).toBe('"v1-fnd-gzip"')
  expect(await send({ 'if-none-match': etag })).toMatchObject({ status: 304, headers: { etag } })
  expect((await send({ 'if-match': etag }, 'PUT')).status).toBe(200)
  expect((await send({ 'if-match': '"v0-fnd-gzip"' }, 'PUT')).status).toBe(412)
})
