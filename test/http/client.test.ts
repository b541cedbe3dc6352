import { afterEach, beforeEach, describe, expect, test } from 'bun:test'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Client } from '../../src/http/client/client.ts'
import type { FnResponse, OutgoingBody } from '../../src/http/client/exchange.ts'
import { ExchangeError, type ExchangeFailure } from '../../src/http/client/exchange-error.ts'
import { until } from '../until.ts'

let dir = ''
let path = ''
const closers: (() => void)[] = []
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'fnd-client-'))
  path = join(dir, 's.sock')
})
afterEach(() => {
  for (const close of closers.splice(0)) close()
  rmSync(dir, { recursive: true })
})

const limits = { headBytesMax: 4096, bodyBytesMax: 0 }

function clientFor(own: Partial<typeof limits> = {}): Client {
  const client = new Client(path, { ...limits, ...own })
  closers.push(() => client.close())
  return client
}

/** Starts a raw server that responds to each connection's first data with `parts`. */
function rawServer(parts: (string | 'close')[]): { connections: () => number } {
  let connections = 0
  const server = Bun.listen({
    unix: path,
    socket: {
      open: () => {
        connections += 1
      },
      data: async socket => {
        for (const part of parts) {
          if (part === 'close') socket.end()
          else socket.write(part)
          socket.flush()
          await Bun.sleep(5)
        }
      },
    },
  })
  closers.push(() => server.stop(true))
  return { connections: () => connections }
}

function httpServer(fetch: (request: Request) => Response | Promise<Response>): void {
  const server = Bun.serve({
    unix: path,
    maxRequestBodySize: Number.MAX_SAFE_INTEGER,
    fetch,
  })
  closers.push(() => void server.stop(true))
}

const head = 'POST /call HTTP/1.1\r\nhost: localhost\r\n'
const get: OutgoingBody = { body: null }

function send(client: Client, request: OutgoingBody = get) {
  const outcomes: [number, ExchangeFailure | null][] = []
  const { promise, resolve, reject } = Promise.withResolvers<FnResponse>()
  // Some tests check only how the exchange finished.
  promise.catch(() => undefined)
  const exchange = client.exchange(head, request, {
    onResponse: resolve,
    onExchangeFinished: (status, failure) => {
      outcomes.push([status, failure])
      // This has no effect if there was a response.
      reject(new ExchangeError(failure ?? 'closed'))
    },
  })
  return {
    pending: promise,
    abort: (failure: ExchangeFailure) => exchange.abort(failure),
    ends: outcomes,
  }
}

async function textOf(response: FnResponse): Promise<string> {
  if (response.body instanceof Uint8Array) return Buffer.from(response.body).toString()
  return new Response(response.body).text()
}

async function failureOf(pending: Promise<FnResponse>): Promise<string> {
  return pending.then(
    () => 'none',
    (error: ExchangeError) => error.failure,
  )
}

describe('an exchange', () => {
  test('sends and receives short bodies on one kept-alive connection', async () => {
    const { connections } = rawServer(['HTTP/1.1 200 OK\r\nContent-Length: 2\r\nX-A: b\r\n\r\nhi'])
    const client = clientFor()
    for (let i = 0; i < 3; i += 1) {
      const { pending, ends: outcomes } = send(client, { ...get, body: Buffer.from('body') })
      const response = await pending
      expect(response).toMatchObject({ status: 200, headers: ['Content-Length', '2', 'X-A', 'b'] })
      expect(await textOf(response)).toBe('hi')
      expect(outcomes).toEqual([[200, null]])
    }
    expect(connections()).toBe(1)
  })

  test('parses a head again when it differs from the previous one', async () => {
    httpServer(async request => {
      const text = await request.text()
      return new Response(text, { headers: { 'x-length': String(text.length) } })
    })
    const client = clientFor()
    // Sizes around the thresholds up to which requests and responses are copied.
    for (const size of [3, 3, 30, 3, 0, 4096, 4097, 4097, 16_200, 16_384, 40_000, 3]) {
      const body = Buffer.alloc(size, size % 251)
      const response = await send(client, { ...get, body }).pending
      const at = response.headers.indexOf('x-length')
      expect(response.headers[at + 1]).toBe(String(body.toString().length))
      expect(await textOf(response)).toBe(body.toString())
    }
  })

  test('reads a response that arrives in small pieces', async () => {
    rawServer(['HTTP/1.1 20', '0 OK\r\ncontent-length: 6\r', '\n\r\nab', 'cd', 'ef'])
    const { pending, ends: outcomes } = send(clientFor())
    expect(await textOf(await pending)).toBe('abcdef')
    expect(outcomes).toEqual([[200, null]])
  })

  test('skips 100 Continue', async () => {
    rawServer(['HTTP/1.1 100 Continue\r\n\r\n', 'HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\na'])
    expect(await textOf(await send(clientFor()).pending)).toBe('a')
  })

  test('fails on endless 100 Continue responses', async () => {
    rawServer(['HTTP/1.1 100 Continue\r\n\r\n'.repeat(100_000)])
    const { pending, ends: outcomes } = send(clientFor())
    await expect(pending).rejects.toThrow()
    expect(outcomes).toEqual([[0, 'head-too-large']])
  })

  test('reads a body that is delimited by the connection closing', async () => {
    rawServer(['HTTP/1.1 200 OK\r\n\r\nab', 'cd', 'close'])
    expect(await textOf(await send(clientFor()).pending)).toBe('abcd')
  })

  test('streams chunks as they arrive', async () => {
    const pieces: string[] = []
    httpServer(
      () =>
        new Response(
          new ReadableStream({
            async start(controller) {
              for (const word of ['one', 'two', 'three']) {
                controller.enqueue(Buffer.from(word))
                await until(() => pieces.includes(word), 'the chunk arrives')
              }
              controller.close()
            },
          }),
        ),
    )
    const { pending, ends: outcomes } = send(clientFor())
    const { body } = await pending
    for await (const piece of body as ReadableStream<Uint8Array>) {
      pieces.push(Buffer.from(piece).toString())
    }
    expect(pieces).toEqual(['one', 'two', 'three'])
    expect(outcomes).toEqual([[200, null]])
  })

  test('sends a stream of known and of unknown length', async () => {
    httpServer(async request => {
      let bytes = 0
      for await (const piece of request.body ?? []) bytes += piece.length
      return new Response(`${request.headers.get('content-length')} ${bytes}`)
    })
    const client = clientFor()
    const body = () => new Response(Buffer.alloc(3_000_000)).body
    const known = await send(client, { ...get, body: body(), length: 3_000_000 }).pending
    expect(await textOf(known)).toBe('3000000 3000000')
    const unknown = await send(client, { ...get, body: body() }).pending
    expect(await textOf(unknown)).toBe('null 3000000')
  })

  test('gives a slow reader every byte of a server that closes early', async () => {
    httpServer(
      () => new Response(Buffer.alloc(20_000_000, 'x'), { headers: { connection: 'close' } }),
    )
    const { body } = await send(clientFor()).pending
    let bytes = 0
    for await (const piece of body as ReadableStream<Uint8Array>) {
      bytes += piece.length
      await Bun.sleep(1)
    }
    expect(bytes).toBe(20_000_000)
  })
})

describe('a broken response', () => {
  const cases: [string, (string | 'close')[], string][] = [
    ['is not HTTP', ['garbage\r\n\r\n'], 'bad-response'],
    ['has endless headers', [`HTTP/1.1 200 OK\r\n${'a: b\r\n'.repeat(2000)}`], 'head-too-large'],
    ['switches protocols', ['HTTP/1.1 101 Switching\r\n\r\n'], 'bad-response'],
    ['is truncated in its head', ['HTTP/1.1 200 OK\r\nconte', 'close'], 'closed'],
    ['never comes', ['close'], 'closed'],
    [
      'has a body over the limit',
      ['HTTP/1.1 200 OK\r\ncontent-length: 9999\r\n\r\n'],
      'body-too-large',
    ],
  ]
  for (const [name, parts, failure] of cases) {
    test(name, async () => {
      rawServer(parts)
      const { pending, ends: outcomes } = send(clientFor({ bodyBytesMax: 1000 }))
      expect(await failureOf(pending)).toBe(failure)
      expect(outcomes.map(([, end]) => end)).toEqual([failure as ExchangeFailure])
    })
  }

  test('that is truncated in its body errors the stream', async () => {
    rawServer(['HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\nabc', 'close'])
    const { pending, ends: outcomes } = send(clientFor())
    expect(await textOf(await pending).catch((error: ExchangeError) => error.failure)).toBe(
      'closed',
    )
    expect(outcomes).toEqual([[200, 'closed']])
  })

  test('with extra bytes is delivered, and closes the connection', async () => {
    const { connections } = rawServer(['HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\naHTTP/1.1 200'])
    const client = clientFor()
    expect(await textOf(await send(client).pending)).toBe('a')
    expect(await textOf(await send(client).pending)).toBe('a')
    expect(connections()).toBe(2)
  })

  test('from a socket that nobody listens on is refused', async () => {
    expect(await failureOf(send(clientFor()).pending)).toBe('refused')
  })
})

describe('an abort', () => {
  test('reaches the server, and rejects the caller once', async () => {
    const gone = Promise.withResolvers<void>()
    const begun = Promise.withResolvers<void>()
    httpServer(async request => {
      request.signal.addEventListener('abort', () => gone.resolve())
      begun.resolve()
      await gone.promise
      return new Response('late')
    })
    const { pending, abort, ends: outcomes } = send(clientFor())
    await begun.promise
    abort('timed-out')
    expect(await failureOf(pending)).toBe('timed-out')
    await gone.promise
    expect(outcomes).toEqual([[0, 'timed-out']])
  })

  test('is caused by a reader that cancels the stream', async () => {
    httpServer(
      () => new Response(new ReadableStream({ pull: c => c.enqueue(new Uint8Array(65_536)) })),
    )
    const { pending, ends: outcomes } = send(clientFor())
    await ((await pending).body as ReadableStream<Uint8Array>).cancel()
    expect(outcomes).toEqual([[200, 'aborted']])
  })

  test('is caused by a request stream that fails', async () => {
    httpServer(async request => new Response(await request.text()))
    const body = new ReadableStream<Uint8Array>({
      start(controller) {
        controller.enqueue(Buffer.from('abc'))
        setTimeout(() => controller.error(new Error('the sender left')), 10)
      },
    })
    const { pending } = send(clientFor(), { ...get, body })
    expect(await failureOf(pending)).toBe('aborted')
  })
})

test('of a finished response does not affect the next exchange', async () => {
  const { connections } = rawServer(['HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n', 'hi'])
  const client = clientFor()
  const first = send(client)
  const { body } = await first.pending
  await until(() => first.ends.length > 0)
  const second = send(client)
  if (body instanceof ReadableStream) await body.cancel()
  expect(await textOf(await second.pending)).toBe('hi')
  expect(connections()).toBe(1)
})
