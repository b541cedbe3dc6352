/** Tests HTTP/1.x over real sockets, on each kind of port. */

import { afterEach, describe, expect, test } from 'bun:test'
import { once } from 'node:events'
import { connect } from 'node:net'
import { connect as connectTls } from 'node:tls'
import * as fc from 'fast-check'
import type { ServerRequest } from '../../src/http/server/request.ts'
import type { ServerOptions } from '../../src/http/server/server.ts'
import { seeded } from '../seed.ts'
import { until } from '../until.ts'
import {
  echo,
  endlessResponse,
  errors,
  makeTls,
  rawRequest,
  readAll,
  serve,
  slowResponse,
  stopServers,
} from './serve.ts'

afterEach(stopServers)

const chunked = 'transfer-encoding: chunked\r\n'
const kept = (text: string) => text.replace('connection: close\r\n', '')
const statusesOf = (text: string) => text.match(/(?<=HTTP\/1\.1 )\d+/g)?.map(Number)
const tls = await makeTls()
const isProxy = () => true

describe.each<[string, Partial<ServerOptions>]>([
  ['plain', {}],
  ['PROXY', { isProxy }],
  ['TLS', { tls }],
  ['PROXY and TLS', { isProxy, tls }],
])('%s', (_, layers) => {
  async function open(sent: string, options: Partial<ServerOptions> = {}) {
    const server = await serve({ ...layers, ...options })
    let socket = connect({
      port: server.port,
      host: '127.0.0.1',
      allowHalfOpen: true,
      noDelay: true,
    })
    const tcp = socket
    await once(socket, 'connect')
    if (layers.isProxy) socket.write('PROXY UNKNOWN\r\n')
    if (layers.tls) {
      socket = connectTls({ socket, rejectUnauthorized: false })
      await once(socket, 'secureConnect')
    }
    socket.on('error', () => {}).write(sent)
    return { socket, tcp, server }
  }
  const exchange = async (...args: Parameters<typeof open>) => readAll((await open(...args)).socket)

  test('pipelined requests keep their bodies and order, however they are split', async () => {
    const bodies = fc.array(fc.tuple(fc.stringMatching(/^[a-z]{1,40}$/), fc.boolean()))
    const property = fc.property(bodies, fc.integer({ min: 1, max: 300 }), async (all, step) => {
      const requests = all.map(([body, isChunked]) =>
        isChunked
          ? rawRequest(
              'GET /',
              chunked,
              `${body.length.toString(16)};a=b\r\n${body}\r\n0\r\nsum: 1\r\n\r\n`,
            )
          : rawRequest('GET /', `content-length: ${body.length}\r\n`, `${body}\r\n`),
      )
      const text = requests.map(kept).join('') + rawRequest('GET /')
      const { socket } = await open('')
      const responses = readAll(socket)
      for (let at = 0; at < text.length; at += step) {
        socket.write(text.slice(at, at + step))
        await new Promise(setImmediate)
      }
      expect((await responses).match(/(?<="GET",")\w*/g)?.slice()).toEqual([
        ...all.map(([body]) => body),
        '',
      ])
    })
    await fc.assert(property, seeded(25))
  })

  test.each([
    [rawRequest('get /'), 501],
    [rawRequest('FROB /'), 501],
    [rawRequest('POST /', 'transfer-encoding: gzip, chunked\r\n'), 501],
    [rawRequest('POST /', 'transfer-encoding: chunked, gzip\r\n'), 400],
    [rawRequest('CONNECT /'), 501],
    [rawRequest('GET *'), 400],
    [rawRequest('GET http:///a'), 400],
    [rawRequest('GET http://user@x/'), 400],
    [rawRequest('GET /').replace('host: x', 'host: x/v2/apps?'), 400],
    [rawRequest('POST /', chunked, '0\r\n'), 400],
    [rawRequest(`GET /${'y'.repeat(100_000)}`), 414],
    [rawRequest('POST /', chunked + chunked), 501],
    [rawRequest('GET /').replace('1.1', '3.7'), 505],
    [rawRequest('GET /', `x: ${'y'.repeat(100_000)}\r\n`), 431],
    [rawRequest('GET /', 'x: y\r\n'.repeat(200)), 431],
    ...[
      'no header',
      'a : b',
      'a: b\r\n c',
      'a: b\nc: d',
      'a: b\rc',
      'a: \0',
      'host: y',
      'content-length: +1',
      'content-length: 1\r\ncontent-length: 2',
      `${chunked}content-length: 5`,
    ].map((line): [string, number] => [rawRequest('POST /', `${line}\r\n`), 400]),
    ...['x\r\n', '1\na\r\n', '1\r\nab\r\n', '0\r\na: b\rc\r\n\r\n'].map(
      (body): [string, number] => [rawRequest('POST /', chunked, body), 400],
    ),
    ['GET / HTTP/1.1\r\n\r\n', 400],
  ])('an invalid request gets one response and closes the connection: %#', async (sent, status) => {
    expect(statusesOf(await exchange(kept(sent) + rawRequest('GET /')))).toEqual([status])
  })

  test.each(['GET / HTTP/1.1\nhost: x\n\n', '\x16\x03\x01'])(
    '%j is refused at once',
    async sent => {
      expect(statusesOf(await exchange(sent))).toEqual([400])
    },
  )

  test.each([
    ['Example.COM:81', '/a?b=/c', 'example.com:81/a?b=/c'],
    ['x', '/a/../b/%2e/"ü"', 'x/b/%22%C3%BC%22'],
    ['x', 'http://other?a', 'other/?a'],
    ['x:99999', '/a', 'localhost/a'],
    ['[::1]:81', '/a', '[::1]:81/a'],
    ['', '//a/b', 'localhost//a/b'],
  ])('Host %j and %s give the URL %s', async (host, target, url) => {
    const sent = rawRequest(`GET ${target}`).replace('host: x', `host: ${host}`)
    const response = await exchange(sent, { handle: request => new Response(request.url) })
    expect(response).toEndWith(`\n${layers.tls ? 'https' : 'http'}://${url}`)
  })

  test('a client that waits for 100 Continue gets it', async () => {
    const { socket } = await open(
      rawRequest('POST /', 'expect: 100-continue\r\ncontent-length: 2\r\n'),
    )
    socket.once('data', () => socket.write('hi'))
    expect(statusesOf(await readAll(socket))).toEqual([100, 200])
  })

  test.each([
    [rawRequest('GET /'), 4, /Content-Length: 4\r\n.*\r\nabcd$/s],
    [rawRequest('HEAD /'), 4, /Content-Length: 4\r\n.*\r\n\r\n$/s],
    [rawRequest('GET /'), undefined, /chunked.*\r\n2\r\nab\r\n2\r\ncd\r\n0\r\n\r\n$/s],
    ['GET / HTTP/1.0\r\nconnection: keep-alive\r\n\r\n', undefined, /close\r\n\r\nabcd$/],
    [kept(rawRequest('GET /')), 3, /\r\nab$/],
    [kept(rawRequest('GET /')), 5, /\r\nabcd$/],
  ])('a stream is framed by its length, which is enforced: %#', async (sent, length, form) => {
    expect(await exchange(sent, { handle: () => slowResponse(['ab', '', 'cd'], length) })).toMatch(
      form,
    )
  })

  test('a failure is reported, and never looks like a complete response', async () => {
    const error = new Error('failed')
    expect(
      await exchange(rawRequest('GET /'), { handle: () => slowResponse(['ab', error]) }),
    ).toEndWith('ab\r\n')
    expect(
      statusesOf(await exchange(rawRequest('GET /'), { handle: () => Promise.reject(error) })),
    ).toEqual([500])
    expect(errors.splice(0)).toEqual([error, error])
  })

  test('an unread body is skipped, whatever it contains', async () => {
    const body = kept(rawRequest('GET /')).repeat(100_000)
    const sent = rawRequest('POST /', `content-length: ${body.length}\r\n`, body)
    const handle = () => Bun.sleep(50).then(() => new Response(null, { status: 413 }))
    expect(statusesOf(await exchange(kept(sent) + sent, { handle }))).toEqual([413, 413])
  })

  test('a client that half-closes gets all its responses', async () => {
    const handle = (request: ServerRequest) => Bun.sleep(100).then(() => echo(request))
    const { socket } = await open(kept(rawRequest('GET /')).repeat(2), { handle })
    expect(await readAll(socket.end())).toMatch(/^(HTTP\/1\.1 200 OK\r\n[^\]]*\]){2}$/)
  })

  test.each([
    ['before the response', '', () => new Promise<Response>(() => {})],
    ['within its body', 'content-length: 9\r\n', echo],
    ['between chunks', '', () => slowResponse(['a', null])],
    ['within a response of known length', '', () => slowResponse(['a', null], 2)],
  ])('a client that disconnects %s is detected', async (_, header, respond) => {
    const signals: AbortSignal[] = []
    const handle = (request: ServerRequest) => {
      signals.push(request.signal)
      return respond(request)
    }
    const { socket } = await open(rawRequest('POST /', header), { handle })
    socket.resume()
    await until(() => signals.length === 1)
    await Bun.sleep(100)
    expect(signals[0]?.aborted).toBe(false)
    socket.destroy()
    // After 5 s, the timer of a lingering connection could end it instead.
    await until(() => signals[0]?.aborted === true, 'the request is aborted', 4000)
  })

  test('backpressure applies in both directions', async () => {
    const { seen, handle } = endlessResponse()
    const { socket, tcp } = await open(rawRequest('POST /', 'content-length: 999999999\r\n'), {
      handle,
    })
    let sentMb = 0
    const send = () => ++sentMb < 100 && socket.write(Buffer.alloc(1e6), send)
    send()
    await until(() => seen.bytes > 0, 'the response has begun')
    await Bun.sleep(700)
    expect(sentMb).toBeWithin(1, 50)
    expect(seen.bytes).toBeWithin(1, 50e6)
    // In Bun 1.4, `destroy` leaves the connection open while a TLS record is partly written.
    tcp.resetAndDestroy()
    await until(() => seen.isCancelled, 'the response is finished', 4000)
  })

  test.each([rawRequest('GET /'), rawRequest('POST /', 'content-length: 2\r\n', 'hi')])(
    'a pipeline is read no faster than it is served: %#',
    async request => {
      const { socket } = await open('', { handle: each => Bun.sleep(1).then(() => echo(each)) })
      const megabyte = Buffer.from(kept(request).repeat(1e6 / kept(request).length))
      let sentMb = 0
      const send = () => ++sentMb < 30 && socket.write(megabyte, send)
      send()
      await Bun.sleep(1000)
      expect(sentMb).toBeLessThan(16)
      socket.destroy()
    },
  )

  test('an idle connection is closed after the idle timeout', async () => {
    expect(await exchange('', { idleMs: 500 })).toBe('')
  })

  test('a server that sheds connections closes each after its next response', async () => {
    const text = await exchange(kept(rawRequest('GET /')), { isShedding: () => true })
    expect(text).toMatch(/^HTTP\/1.1 200 .*Connection: close\r\n/s)
  })

  test('a stop waits for running requests, and closes their connections', async () => {
    const [begun, response] = [Promise.withResolvers<void>(), Promise.withResolvers<Response>()]
    const handle = () => {
      begun.resolve()
      return response.promise
    }
    const { socket, server } = await open(kept(rawRequest('GET /')), { handle })
    await begun.promise
    const stopped = server.stop()
    expect(await Promise.race([stopped, Bun.sleep(200).then(() => 'waits')])).toBe('waits')
    response.resolve(new Response('last'))
    expect(await readAll(socket)).toEndWith('Connection: close\r\n\r\nlast')
    await stopped
  })
})
