import { afterEach, expect, test } from 'bun:test'
import { once } from 'node:events'
import { connect, type OutgoingHttpHeaders } from 'node:http2'
import type { Handler } from '../../src/http/server/response.ts'
import { until } from '../e2e/fnd.ts'
import { echo, endless, makeTls, received, serve, slowly, stopServers } from './serve.ts'

afterEach(stopServers)

async function open(handle: Handler, headers: OutgoingHttpHeaders = {}) {
  const { port } = await serve({ tls: await makeTls(), handle })
  const session = connect(`https://127.0.0.1:${port}`, { rejectUnauthorized: false })
  session.on('error', () => {})
  return session.request(headers, { endStream: false }).on('error', () => {})
}

test.each([{}, { 'content-length': 2e6 }])('the body of a GET arrives: %j', async headers => {
  const body = 'ab'.repeat(1e6)
  const text = await received((await open(echo, headers)).end(body))
  expect(text === JSON.stringify(['GET', body, '127.0.0.1'])).toBe(true)
})

test('a stream keeps its length, and repeated fields pass', async () => {
  const lines = 'Set-Cookie: a=1\r\nset-cookie: b=2\r\nETag: 1\r\nETag: 2\r\nx: \xe9\r\n'
  const stream = (await open(() => ({ ...slowly(['ab', 'cd'], 4), lines }))).end()
  const [headers] = await once(stream, 'response')
  expect(headers).toMatchObject({
    'content-length': '4',
    'set-cookie': ['a=1', 'b=2'],
    etag: '1, 2',
    x: '\xe9',
  })
  expect(await received(stream)).toBe('abcd')
})

test.each([
  [{ ':method': 'FROB' }, 501],
  [{ x: 'y'.repeat(20_000) }, 431],
])('heads are held to the rules of HTTP/1.1: %#', async (headers, status) => {
  expect(await once(await open(echo, headers), 'response')).toContainEqual(
    expect.objectContaining({ ':status': status }),
  )
})

test('an answer that is cut short resets its stream', async () => {
  const stream = (await open(() => slowly(['ab'], 4))).end()
  await expect(received(stream)).rejects.toThrow('INTERNAL_ERROR')
})

test('an upload that is cut short does not look whole', async () => {
  const reads: Promise<unknown>[] = []
  const stream = await open(request => {
    reads.push(request.bytes().catch(error => error.name))
    return new Promise(() => {})
  })
  stream.write('ab')
  await until(() => reads.length === 1)
  stream.session?.destroy()
  expect(await reads[0]).toBe('AbortError')
})

test('a client that does not read holds the answer back, and ends it by leaving', async () => {
  const { seen, handle } = endless()
  const stream = (await open(handle)).end()
  await once(stream, 'response')
  await Bun.sleep(500)
  expect(seen.bytes).toBeWithin(1, 10e6)
  stream.destroy()
  await until(() => seen.isCancelled)
})

test('a client that waits for 100 Continue gets it', async () => {
  const stream = await open(echo, { ':method': 'POST', expect: '100-continue' })
  stream.on('continue', () => stream.end('hi'))
  expect(await received(stream)).toContain('"hi"')
}, 5000)

test.each([
  [200, 'waits'],
  [401, 'no'],
])('only a success waits for the end of an upload that nobody reads: %d', async (status, early) => {
  const stream = await open(() => new Response('no', { status }), { 'content-length': 2e6 })
  const answer = received(stream)
  stream.write(Buffer.alloc(1e6))
  expect(await Promise.race([answer, Bun.sleep(1000).then(() => 'waits')])).toBe(early)
  stream.end(Buffer.alloc(1e6))
  expect(await answer).toBe('no')
})
