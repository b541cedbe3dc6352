import { afterEach, expect, jest, test } from 'bun:test'
import * as fc from 'fast-check'
import { shortcutOf } from '../../src/http/shortcut.ts'
import { Tunnel } from '../../src/http/websocket/tunnel.ts'
import { seeded } from '../seed.ts'
import { MemoryTransport, nextTurn } from './memory-transport.ts'

afterEach(() => void jest.useRealTimers())

function open(fromFunction = '') {
  const caller = new MemoryTransport()
  const tunnel = new Tunnel()
  caller.receiver = tunnel
  const bytes = Buffer.from(fromFunction, 'latin1')
  void tunnel.run(caller, new ReadableStream({ start: sink => sink.enqueue(bytes) }))
  return { caller, tunnel }
}

/** A client's frame without payload. */
const empty = (first: number) => `${String.fromCharCode(first)}\x80\0\0\0\0`
const [ping, pong] = ['\x89\0', '\x8a\0']

async function turns(count: number): Promise<void> {
  for (let each = 0; each < count; each++) await nextTurn()
}

test('an idle caller is pinged, and dropped unless it responds', () => {
  jest.useFakeTimers()
  const { caller } = open()
  const after = (ms: number) => {
    jest.advanceTimersByTime(ms)
    return [caller.written, caller.state]
  }
  expect(after(19_999)).toEqual(['', 'open'])
  expect(after(1)).toEqual([ping, 'open'])
  caller.send(empty(0x8a))
  expect(after(179_999)).toEqual([ping.repeat(9), 'open'])
  expect(after(1)).toEqual([ping.repeat(9), 'destroyed'])
})

test('a caller under backpressure is still pinged, and is not dropped', () => {
  jest.useFakeTimers()
  const { caller } = open()
  caller.send(`\x82\xfe\xff\xff\0\0\0\0${'x'.repeat(0xffff)}`.repeat(5))
  jest.advanceTimersByTime(600_000)
  expect(caller).toMatchObject({ isPaused: true, written: ping.repeat(30), state: 'open' })
})

test.each([
  ['messages', empty(0x82).repeat(2000)],
  ['fragments', empty(0x02) + empty(0).repeat(2000)],
])('a flood of empty %s is read over many turns', async (_, flood) => {
  const { caller } = open()
  caller.send(flood + empty(0x89))
  await turns(5)
  expect(caller).toMatchObject({ isPaused: true, written: '' })
  await turns(50)
  expect(caller).toMatchObject({ isPaused: false, written: pong })
})

test('deferred frames are handled before the connection closes', async () => {
  const { caller, tunnel } = open()
  caller.send(empty(0x89).repeat(2000))
  tunnel.ended()
  await turns(50)
  expect(caller.written).toBe(`${pong.repeat(2000)}\x88\x02\x03\xe9`)
})

test("a function's flood is delivered over many turns", async () => {
  const flood = '\x82\0'.repeat(2000)
  const { caller } = open(flood)
  await turns(5)
  expect(caller.written.length).toBeWithin(1, flood.length)
  await turns(50)
  expect(caller.written).toBe(flood)
})

/** Which messages go past the streams depends on their sizes, and on when they arrive. */
const arrivals = fc.array(
  fc.record({
    length: fc.constantFrom(1, 125, 3000, 5000),
    splitAt: fc.constantFrom(0, 0, 0, 1),
    turnCount: fc.nat(3),
  }),
)

function binaryFrame(length: number, fill: number, key: string): string {
  const mask = key === '' ? 0 : 0x80
  const size = length < 126 ? [mask | length] : [mask | 126, length >> 8, length & 0xff]
  return String.fromCharCode(0x82, ...size) + key + String.fromCharCode(fill).repeat(length)
}

test('messages keep their order in both directions, and precede the close', async () => {
  const property = fc.property(arrivals, async all => {
    const [caller, tunnel] = [new MemoryTransport(), new Tunnel()]
    caller.receiver = tunnel
    const started = Promise.withResolvers<ReadableStreamDefaultController>()
    const frames = new ReadableStream({ start: started.resolve })
    const sink = await started.promise
    const running = tunnel.run(caller, frames)
    const seen = { toFunction: '' }
    const wanted = { toCaller: '', toFunction: '' }
    const receive = (piece: Uint8Array) =>
      (seen.toFunction += Buffer.from(piece).toString('latin1'))
    const outgoing = shortcutOf(tunnel.outgoing)
    outgoing.take = piece => piece.length !== 7 && receive(piece) !== ''
    void (async () => {
      for await (const piece of tunnel.outgoing) {
        await nextTurn()
        receive(piece)
        outgoing.finishPiece()
      }
    })()
    for (const [at, { length, splitAt, turnCount }] of all.entries()) {
      const piecesOf = (frame: string) =>
        [frame.slice(0, splitAt), frame.slice(splitAt)].filter(Boolean)
      const [reply, request] = [binaryFrame(length, at, ''), binaryFrame(length, at, '\0\0\0\0')]
      for (const piece of piecesOf(request)) caller.send(piece)
      for (const piece of piecesOf(reply).map(one => Buffer.from(one, 'latin1')))
        if (!shortcutOf(frames).offer(piece)) sink.enqueue(piece)
      wanted.toCaller += reply
      wanted.toFunction += request
      await turns(turnCount)
    }
    await turns(40)
    expect(seen.toFunction).toBe(wanted.toFunction)
    const last = binaryFrame(1, 0, '')
    expect(shortcutOf(frames).offer(Buffer.from(last, 'latin1'))).toBe(true)
    sink.close()
    await running
    expect(caller.written).toStartWith(`${wanted.toCaller}${last}\x88`)
  })
  await fc.assert(property, seeded(100))
})
