/** Which handler of a Worker a call runs, and the headers that Cloudflare acts on. */
import { afterAll, describe, expect, spyOn, test } from 'bun:test'
import * as zlib from 'node:zlib'
import { AutoRouter } from 'itty-router'
import { handlersOf } from '../../src/runtime/platforms/cloudflare-events.ts'
import { encodeAsLabelled } from '../../src/runtime/platforms/cloudflare-http.ts'
import { WorkerEntrypoint } from '../../src/runtime/platforms/globals.ts'
import { acceptedMs, callerOf, callId, formIn, queued, scheduled, viaTrigger } from './calls.ts'

const logged = spyOn(console, 'error').mockImplementation(() => {})
afterAll(() => logged.mockRestore())

interface Context {
  waitUntil(work: unknown): void
}
type Actions = Record<string, (options?: object) => void>

describe('the handler of a call', () => {
  const calls = [
    viaTrigger({ 'fnd-schedule-cron': '* * * * *' }),
    { 'fnd-schedule-cron': '* * * * *' },
    scheduled,
    queued,
    viaTrigger(queued),
    { ...scheduled, 'fnd-schedule-http': '1' },
  ]

  test.each([
    ['fetch', 'fetch fetch fetch fetch fetch fetch'],
    ['fetch scheduled queue', 'fetch fetch scheduled queue fetch fetch'],
    ['fetch queue', 'fetch fetch fetch queue fetch fetch'],
    ['scheduled', '404 404 scheduled 404 404 404'],
    ['queue', '404 404 queue queue queue queue'],
  ])('among %s', async (names, expected) => {
    const ran: unknown[] = []
    const handlerOf = (name: string) => (event: unknown) => {
      ran.push(event && name)
      return new Response()
    }
    const worker = Object.fromEntries(names.split(' ').map(name => [name, handlerOf(name)]))
    class Entrypoint extends WorkerEntrypoint {}
    Object.assign(Entrypoint.prototype, worker)
    for (const exported of [worker, Entrypoint]) {
      const call = await callerOf({ default: exported })
      for (const headers of calls) if ((await call(headers)).status === 404) ran.push(404)
      expect(ran.splice(0).join(' ')).toBe(expected)
    }
  })

  test('is not one that a router makes up', () => {
    expect(Object.keys(handlersOf(AutoRouter()))).toEqual(['fetch'])
  })

  test('is not an export of a Lambda function or a server with the same name', async () => {
    const lambda = { scheduled: async (event: { source: string }) => event.source }
    const call = await callerOf({ ...lambda, default: lambda })
    expect((await call(scheduled)).text).toBe('"aws.events"')
    const server = { queue: (job: unknown) => job }
    expect(await formIn({ ...server, default: server })).toBeUndefined()
  })
})

describe('scheduled', () => {
  const callWith = async (run: (controller: Actions, env: unknown, ctx: Context) => unknown) =>
    (await callerOf({ default: { scheduled: run } }))(scheduled)

  test('gets the schedule and the config', async () => {
    let seen: unknown
    await callWith((...args) => {
      seen = args.slice(0, 2)
    })
    expect(seen).toMatchObject([
      { type: 'scheduled', cron: '0 3 * * *', scheduledTime: Date.UTC(2026, 2, 13, 3) },
      { FN_FN_NAME: 'job' },
    ])
  })

  test('fails with its waitUntil work, even work that other work added', async () => {
    const call = callWith((_controller, _env, { waitUntil }) => {
      const fail = () => Bun.sleep(1).then(() => Promise.reject(new Error('late')))
      waitUntil(Bun.sleep(1).then(() => waitUntil(fail())))
    })
    await expect(call).rejects.toThrow('late')
  })

  test('fails for good after noRetry', async () => {
    const error = new Error('broken')
    const { status } = await callWith(controller => {
      controller.noRetry?.()
      throw error
    })
    expect(status).toBe(422)
    expect(logged).toHaveBeenLastCalledWith('Error in function:', error)
  })
})

describe('queue', () => {
  const callerWith = (queue: (batch: Actions & { messages: Actions[] }) => unknown) =>
    callerOf({ default: { queue } })

  test.each([
    ['application/json', '{"a":1}', { a: 1 }],
    ['application/x-www-form-urlencoded', '{"a":1}', { a: 1 }],
    ['text/plain', 'abc', 'abc'],
    ['image/png', 'a', Uint8Array.of(97).buffer],
  ])('gets a body of %s as a message', async (type, text, body) => {
    let seen: Actions[] = []
    const call = await callerWith(batch => {
      seen = batch.messages.map(message => ({ ...batch, ...message }))
    })
    await call({ ...queued, 'content-type': type }, text)
    const timestamp = new Date(acceptedMs)
    expect(seen).toMatchObject([{ queue: 'job', id: callId, attempts: 2, timestamp }])
    expect<unknown>(seen[0]?.body).toEqual(body)
  })

  test.each([
    ['', '200 null'],
    ['throw', 'thrown'],
    ['ack throw', '200 null'],
    ['ackAll retry', '200 null'],
    ['retry ack', '503 30'],
    ['retryAll throw', '503 30'],
  ])('after "%s" ends with %s', async (steps, expected) => {
    const call = await callerWith(batch => {
      for (const step of steps.split(' ')) {
        if (step === 'throw') throw new Error('thrown')
        const act = batch[step] ?? batch.messages[0]?.[step]
        act?.({ delaySeconds: 30 })
      }
    })
    const outcome = await call(queued).then(
      ({ status, headers }) => `${status} ${headers.get('retry-after')}`,
      error => error.message,
    )
    expect(outcome).toBe(expected)
  })
})

describe.each([
  ['gzip', zlib.gzipSync, zlib.gunzipSync, zlib.createGunzip],
  ['br', zlib.brotliCompressSync, zlib.brotliDecompressSync, zlib.createBrotliDecompress],
] as const)('a body labelled %s', (coding, compress, decompress, createDecoder) => {
  const encode = async (body: Uint8Array | ReadableStream | null, status = 200) => {
    const headers = { 'content-encoding': coding }
    return (await encodeAsLabelled(new Response(body, { status, headers }))) as Response
  }
  const inPieces = (bytes: Buffer) =>
    new ReadableStream({
      async start(controller) {
        for (const piece of [bytes.subarray(0, 1), bytes.subarray(1, 40), bytes.subarray(40)]) {
          controller.enqueue(piece)
          await Bun.sleep(2)
        }
        controller.close()
      },
    })
  const numbers = Array.from({ length: 5000 }, (_, at) => Bun.hash(String(at))).join()
  const bodies = ['', '3 apples', '{"a":"ü"}', '<!doctype html>', numbers, ' '.repeat(200_000)].map(
    text => Buffer.from(text),
  )

  test('is compressed, whatever it starts with', async () => {
    const letters = Array.from({ length: 95 }, (_, at) => String.fromCharCode(32 + at))
    const texts = letters.flatMap(one => [`${one}ello`, one + numbers.slice(0, 5000)])
    for (const plain of [...bodies, ...texts.map(text => Buffer.from(text))])
      expect(decompress(await (await encode(plain)).bytes())).toEqual(plain)
    for (const plain of bodies)
      expect(decompress(await (await encode(inPieces(plain))).bytes())).toEqual(plain)
  })

  test('is not compressed twice', async () => {
    for (const bytes of bodies.map(plain => compress(plain))) {
      for (const body of [bytes, inPieces(bytes)])
        expect(Buffer.from(await (await encode(body)).bytes())).toEqual(bytes)
    }
    expect(await (await encode(Buffer.from('middle'), 206)).text()).toBe('middle')
    expect((await encode(null, 304)).body).toBeNull()
  })

  test('streams piece by piece, until the caller leaves', async () => {
    const cancelled = Promise.withResolvers<void>()
    const source = new ReadableStream({
      start: controller => controller.enqueue('data: 1\n\n'),
      cancel: () => cancelled.resolve(),
    })
    const reader = ((await encode(source)).body as ReadableStream).getReader()
    const decoder = createDecoder()
    const text = new Promise(resolve => decoder.once('data', resolve))
    decoder.write((await reader.read()).value)
    expect(String(await text)).toBe('data: 1\n\n')
    await reader.cancel()
    await cancelled.promise
  })
})
