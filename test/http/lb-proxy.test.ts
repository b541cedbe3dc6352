/** What `fnd lb` puts on the wire, in both directions. */
import { afterEach, expect, test } from 'bun:test'
import type { Handler } from '../../src/http/server/response.ts'
import { binary, Fnd, header, raw } from '../e2e/fnd.ts'
import { ask, echo, serve, slowly, stopServers } from './serve.ts'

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

test('a body stays a body when Connection names its length', async () => {
  const body = ask('GET /second')
  const lines = `connection: content-length\r\ncontent-length: ${body.length}\r\n`
  expect(JSON.parse((await through(echo, ask('GET /', lines, body))).body)[1]).toBe(body)
})

test('CONNECT is answered', async () => {
  expect((await through(echo, ask('CONNECT /'))).status).toBe(501)
})

test('names keep their case, and HEAD gets no length that the server did not give', async () => {
  const lines = 'ETag: 1\r\nx-own: 2\r\n'
  const reply = await through(() => ({ ...slowly(['a']), lines }), ask('HEAD /'))
  expect(reply.text).toContain(lines)
  expect(header(reply, 'content-length')).toBeUndefined()
})
