/** How answers are framed for their callers. */
import { describe, expect, test } from 'bun:test'
import { responseFrom } from '../../src/api/answer-body.ts'
import { gatherable, respondWhole } from '../../src/api/whole-reply.ts'
import type { Reply } from '../../src/http/exchange.ts'

const replyOf = (body: Reply['body'], length?: number): Reply => ({
  status: 200,
  headers: [],
  length,
  body,
})
const start = () => ({ status: 200, headers: new Headers() })

function streamOf(...pieces: readonly (Uint8Array | number)[]): ReadableStream<Uint8Array> {
  const left = [...pieces]
  return new ReadableStream<Uint8Array>({
    async pull(sink) {
      const next = left.shift()
      if (typeof next === 'number') await Bun.sleep(next)
      const piece = typeof next === 'number' ? left.shift() : next
      if (piece instanceof Uint8Array) sink.enqueue(piece)
      else sink.close()
    },
  })
}

describe('an answer to HEAD', () => {
  test.each([
    ['the length of the body that is left out', replyOf(new Uint8Array(9), 9), undefined, '9'],
    ['the same of a stream', replyOf(streamOf(new Uint8Array(9)), 9), undefined, '9'],
    ['what the function says of GET', replyOf(new Uint8Array(0), 0), 1000, '1000'],
    ['nothing where nothing is known', replyOf(new Uint8Array(0), 0), undefined, null],
  ])('has %s', async (_, reply, lengthSaid, length) => {
    const { headers } = start()
    const response = responseFrom(reply, 'HEAD', { status: 200, headers, lengthSaid })
    expect(response.headers.get('content-length')).toBe(length)
    expect(await response.text()).toBe('')
    expect(headers.has('content-length')).toBe(false)
  })
})

describe('a stream of a known length', () => {
  const bytes = new Uint8Array(100_000).map((_, at) => at)
  const respond = (reply: Reply) => new Response(reply.body as Bun.BodyInit)

  test('is gathered, so that its length can be said', async () => {
    const reply = replyOf(streamOf(bytes.slice(0, 10), bytes.slice(10)), bytes.length)
    const kinds: boolean[] = []
    const response = await respondWhole(reply, whole => {
      kinds.push(whole.body instanceof Uint8Array)
      return respond(whole)
    })
    expect(kinds).toEqual([true])
    expect(await response.bytes()).toEqual(bytes)
  })

  test('goes out as it comes when it comes slowly, and loses nothing', async () => {
    const slow = streamOf(bytes.slice(0, 10), 400, bytes.slice(10, 20), bytes.slice(20))
    const response = await respondWhole(replyOf(slow, bytes.length), respond)
    expect(await response.bytes()).toEqual(bytes)
  })

  test('is not gathered when it is large, or its length unknown', () => {
    expect(gatherable(replyOf(streamOf(), 100))).toBe(100)
    expect(gatherable(replyOf(streamOf(), 100e6))).toBe(0)
    expect(gatherable(replyOf(streamOf()))).toBe(0)
    expect(gatherable(replyOf(bytes, bytes.length))).toBe(0)
  })
})
