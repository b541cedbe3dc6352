import { afterEach, expect, test } from 'bun:test'
import { once } from 'node:events'
import { connect, type OutgoingHttpHeaders } from 'node:http2'
import type { Handler } from '../../../src/http/server/response.ts'
import { until } from '../../until.ts'
import {
  echo,
  endlessResponse,
  makeTls,
  readAll,
  serve,
  slowResponse,
  stopServers,
} from '../serve.ts'

afterEach(stopServers)

async function open(handle: Handler, headers: OutgoingHttpHeaders = {}) {
  const { port } = await serve({ tls: await makeTls(), handle })
  const session = connect(`https://127.0.0.1:${port}`, { rejectUnauthorized: false })
  session.on('error', () => {})
  return session.request(headers, { endStream: false }).on('error', () => {})
}

test.each([{}, { 'content-length': 2e6 }])('the body of a GET arrives: %j', async headers => {
  const body = 'ab'.repeat(1e6)
  const text = await readAll((await open(echo, headers)).end(body))
  expect(text === JSON.stringify(['GET', body, '127.0.0.1'])).toBe(true)
})

test('a stream keeps its length, and repeated fields pass', async () => {
  const lines = 'Set-Cookie: a=1\r\nset-cookie: b=2\r\nETag: 1\r\nETag: 2\r\nx: \xe9\r\n'
  const stream = (await open(() => ({ ...slowResponse(['ab', 'cd'], 4), lines }))).end()
  const [headers, , raw] = await once(stream, 'response')
  expect(raw.join(' ')).toContain('etag 1 etag 2')
  expect(headers).toMatchObject({
    'content-length': '4',
    'set-cookie': ['a=1', 'b=2'],
    x: '\xe9',
  })
  expect(await readAll(stream)).toBe('abcd')
})

test.each([
  [{ ':method': 'FROB' }, 501],
  [{ x: 'y'.repeat(20_000) }, 431],
  [{ ':path': '/'.repeat(20_000) }, 414],
])('heads are validated by the rules of HTTP/1.1: %#', async (headers, status) => {
  expect(await once(await open(echo, headers), 'response')).toContainEqual(
    expect.objectContaining({ ':status': status }),
  )
})

test('a truncated response resets its stream', async () => {
  const stream = (await open(() => slowResponse(['ab'], 4))).end()
  await expect(readAll(stream)).rejects.toThrow('INTERNAL_ERROR')
})

test('a truncated upload is not treated as complete', async () => {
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

test('a stalled client pauses the response, and cancels it by disconnecting', async () => {
  const { seen, handle } = endlessResponse()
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
  expect(await readAll(stream)).toContain('"hi"')
})

test.each([307, 401])('a client gets no 100 Continue before a %d', async status => {
  const refuse = () => new Response('no', { status })
  const stream = await open(refuse, { ':method': 'POST', expect: '100-continue' })
  let gotContinue = false
  stream.on('continue', () => {
    gotContinue = true
  })
  expect([await readAll(stream), gotContinue]).toEqual(['no', false])
})

test('early hints precede the response', async () => {
  const stream = await open(request => {
    request.sendEarlyHints('Link: </a.css>; rel=preload\r\n')
    return new Response('page')
  })
  const [hints] = await once(stream.end(), 'headers')
  expect(hints).toMatchObject({ ':status': 103, link: '</a.css>; rel=preload' })
  expect(await readAll(stream)).toBe('page')
})

test('a connection without requests is closed, and one with a slow request is not', async () => {
  const handle = () => Bun.sleep(2000).then(() => new Response('late'))
  const { port } = await serve({ tls: await makeTls(), handle, keepAliveMs: 1000 })
  const session = connect(`https://127.0.0.1:${port}`, { rejectUnauthorized: false })
  expect(await readAll(session.request().end())).toBe('late')
  await until(() => session.closed || session.destroyed, 'the session is closed')
})

test.each([
  [200, 'waits'],
  [307, 'waits'],
  [401, 'no'],
])(
  'only a success or a redirect waits for an unread upload to finish: %d',
  async (status, early) => {
    const stream = await open(() => new Response('no', { status }), { 'content-length': 2e6 })
    const response = readAll(stream)
    stream.write(Buffer.alloc(1e6))
    if (early !== 'waits') await response
    expect(await Promise.race([response, Bun.sleep(1000).then(() => 'waits')])).toBe(early)
    stream.end(Buffer.alloc(1e6))
    expect(await response).toBe('no')
  },
)

test('a server that sheds its connections sends the response and a GOAWAY', async () => {
  const { port } = await serve({ tls: await makeTls(), handle: echo, isShedding: () => true })
  const session = connect(`https://127.0.0.1:${port}`, { rejectUnauthorized: false })
  const goAway = once(session, 'goaway')
  expect(await readAll(session.request({}).end())).toContain('GET')
  expect((await goAway)[0]).toBe(0)
})
