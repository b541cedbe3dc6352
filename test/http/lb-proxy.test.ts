/** Tests the bytes that `fnd lb` sends, in both directions. */
import { afterEach, expect, test } from 'bun:test'
import type { Handler } from '../../src/http/server/response.ts'
import { binary, Fnd, header, raw } from '../e2e/fnd.ts'
import { echo, rawRequest, serve, slowResponse, stopServers } from './serve.ts'

afterEach(stopServers)

async function through(handle: Handler, sent: string) {
  const { port } = await serve({
    handle: request =>
      request.url.endsWith('/version') ? Response.json({ version: '0.3.0' }) : handle(request),
  })
  await using lb = new Fnd({ FND_TOKEN: 'token' })
  await lb.start(binary, ['lb', '--listen', '127.0.0.1:0', '--nodes', `127.0.0.1:${port}`])
  return await raw(lb.port, sent)
}

test('a body stays framed when Connection names Content-Length', async () => {
  const body = rawRequest('GET /second')
  const lines = `connection: content-length\r\ncontent-length: ${body.length}\r\n`
  expect(JSON.parse((await through(echo, rawRequest('GET /', lines, body))).body)[1]).toBe(body)
})

test('CONNECT gets a response', async () => {
  expect((await through(echo, rawRequest('CONNECT /'))).status).toBe(501)
})

test('header names keep their case, and no length is invented for HEAD', async () => {
  const lines = 'ETag: 1\r\nx-own: 2\r\n'
  const response = await through(() => ({ ...slowResponse(['a']), lines }), rawRequest('HEAD /'))
  expect(response.text).toContain(lines)
  expect(header(response, 'content-length')).toBeUndefined()
})
