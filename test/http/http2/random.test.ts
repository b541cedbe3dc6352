/** Flow control against a model, HPACK against the runtime's client, and a fuzzer for frames. */
import { afterEach, expect, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { connect } from 'node:http2'
import * as fc from 'fast-check'
import { encodeFrame, encodeSettings, frameTypes } from '../../../src/http/server/http2/frames.ts'
import type { ServerRequest } from '../../../src/http/server/request.ts'
import { seeded } from '../../seed.ts'
import { makeTls, serve, stopServers } from '../serve.ts'
import {
  block,
  closePeers,
  data,
  get,
  headers,
  never,
  Peer,
  reset,
  responseOf,
  windowUpdate,
} from './peer.ts'

afterEach(closePeers)

afterEach(stopServers)

const noise = randomBytes(1_000_000)
const ids = [1, 3, 5]
const size = fc.oneof(fc.integer({ min: 1, max: 20 }), fc.integer({ min: 1, max: 150_000 }))

function inPieces(bytes: Buffer) {
  const body = new ReadableStream<Uint8Array>({
    start(sink) {
      for (let at = 0; at < bytes.length; at += 20_000)
        sink.enqueue(bytes.subarray(at, at + 20_000))
      sink.close()
    },
  })
  return { status: 200, lines: '', body, length: undefined }
}

test('responses arrive whole, and use their windows without exceeding them', async () => {
  const step = fc.tuple(fc.constantFrom(0, ...ids, 'settings'), size, fc.boolean())
  const property = fc.property(fc.tuple(size, size, size), fc.array(step), async (sizes, steps) => {
    const bodies = sizes.map((length, at) => noise.subarray(at, at + length - 1))
    const responses = bodies.map((body, at) => (at === 1 ? inPieces(body) : responseOf(body)))
    const peer = new Peer(request => responses.shift() ?? never(request))
    const received = () => ids.map(id => Buffer.concat(peer.payloads('data', id)))
    const granted = [65_535, 0, 0, 0, 0, 0]
    let initial = 0
    await peer.exchange(encodeSettings([[4, 0]]), ...ids.map(id => headers(id)))
    for (const [id, bytes, isStalled] of [...steps, [0, 1e6], ['settings', 1e6]] as const) {
      const before = received()
      if (typeof id === 'string') initial = bytes
      else granted[id] = (granted[id] ?? 0) + bytes
      peer.stall(isStalled === true)
      await peer.exchange(
        typeof id === 'string' ? encodeSettings([[4, bytes]]) : windowUpdate(id, bytes),
      )
      // Another connection must not overwrite what waits here.
      await new Peer(() => responseOf(noise)).exchange(headers(1))
      peer.stall(false)
      await peer.exchange()
      const allowed = ids.map((one, at) =>
        Math.max(
          before[at]?.length ?? 0,
          Math.min(bodies[at]?.length ?? 0, initial + (granted[one] ?? 0)),
        ),
      )
      expect(received().every(({ length }, at) => length <= (allowed[at] ?? 0))).toBe(true)
      const total = Math.min(
        granted[0] ?? 0,
        allowed.reduce((sum, one) => sum + one),
      )
      expect(Buffer.concat(received()).length).toBe(total)
    }
    expect(received()).toEqual(bodies)
    const ends = peer.frames.filter(({ type, flags }) => type <= frameTypes.headers && flags & 1)
    expect(ends.map(({ id }) => id).sort()).toEqual(ids)
    expect([peer.connection.isBusy, peer.errors]).toEqual([false, []])
  })
  await fc.assert(property, seeded(60))
})

test('an upload stops while it is not read, and then arrives whole', async () => {
  const frameSizes = fc.array(fc.integer({ min: 1, max: 16_384 }))
  const property = fc.property(frameSizes, async sizes => {
    const started = Promise.withResolvers<ServerRequest>()
    const peer = new Peer(request => {
      started.resolve(request)
      return never(request)
    })
    let [sent, count] = [0, 0]
    const room = () => Math.min(65_536 + peer.granted(1), 65_535 + peer.granted(0), noise.length)
    const sendAllowed = async () => {
      for (await peer.exchange(); sent < room(); await peer.exchange()) {
        for (const limit = room(); sent < limit;) {
          const end = Math.min(limit, sent + (sizes[count++ % (sizes.length + 1)] ?? 16_384))
          peer.feed(data(1, noise.subarray(sent, end), end === noise.length))
          sent = end
        }
      }
    }
    peer.feed(headers(1, get, false))
    await sendAllowed()
    expect(sent).toBe(65_536)
    const reading = (await started.promise).bytes()
    await sendAllowed()
    expect(sent).toBe(noise.length)
    expect(noise.equals(await reading)).toBe(true)
  })
  await fc.assert(property, seeded(20))
})

test.each([0, 4096])('fields pass both ways, with a table of %d bytes', async headerTableSize => {
  const handle = ({ headers }: ServerRequest) => {
    let lines = ''
    headers.forEach((value, name) => {
      lines += `Got-${name}: ${value}\r\n`
    })
    return { ...responseOf(new Uint8Array()), lines }
  }
  const { port } = await serve({ tls: await makeTls(), handle, headBytesMax: 65_536 })
  const options = { rejectUnauthorized: false, settings: { headerTableSize } }
  const session = connect(`https://127.0.0.1:${port}`, options)
  const byte = fc.integer({ min: 33, max: 255 }).filter(code => code !== 127)
  // The padding makes the client choose the Huffman code, also for rare bytes.
  const value = fc
    .tuple(fc.array(byte, { minLength: 1 }), fc.constantFrom(0, 120, 250, 1000, 9000))
    .map(([codes, padding]) => String.fromCharCode(...codes) + 'e'.repeat(padding))
  const name = fc.constantFrom('accept', 'accept-encoding', 'range', 'via', 'x-a', 'x-b')
  const fields = fc.dictionary(name, fc.oneof(value, fc.constantFrom('a', 'gzip, deflate')))
  const property = fc.property(fields, async sent => {
    const [got] = await once(session.request(sent).resume(), 'response')
    expect(Object.keys(sent).map(one => got[`got-${one}`])).toEqual(Object.values(sent))
  })
  await fc.assert(property, seeded(150))
  session.destroy()
})

test('damaged frames cause no bug, pass no line end, and leave no request behind', async () => {
  const id = fc.constantFrom(...ids, 7)
  const bytes = fc.uint8Array({ maxLength: 12 })
  const frame = fc.oneof(
    id.map(reset),
    fc.tuple(id, fc.boolean()).map(([one, isEnd]) => headers(one, get, isEnd)),
    fc.tuple(id, bytes, fc.boolean()).map(args => data(...args)),
    fc.tuple(id, fc.nat()).map(args => windowUpdate(...args)),
    fc.tuple(fc.nat(6), fc.nat()).map(pair => encodeSettings([pair])),
    fc.tuple(fc.nat(10), fc.nat(63), fc.nat(7), bytes).map(args => encodeFrame(...args)),
    bytes.map(more => encodeFrame(1, 5, 9, Buffer.concat([block(get, 64), more]))),
  )
  const opening = [
    headers(1, [...get, ['content-length', '9']], false),
    headers(3, get, false),
    headers(5),
  ]
  const damage = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { maxLength: 2 })
  const cut = fc.integer({ min: 5, max: 200 })
  const property = fc.property(fc.array(frame), damage, cut, async (frames, changes, step) => {
    const input = Buffer.concat([...opening, ...frames])
    for (const [at, value] of changes) input[at % input.length] = value
    let seen = ''
    const peer = new Peer(async request => {
      seen += request.url
      request.headers.forEach((value, name) => {
        seen += name + value
      })
      const { body } = request
      if (body === null) return inPieces(noise.subarray(0, 70_000))
      return responseOf(await request.bytes())
    })
    for (let at = 0; at < input.length; at += step)
      await peer.exchange(input.subarray(at, at + step))
    peer.destroy()
    await peer.exchange()
    expect(seen).not.toMatch(/[\r\n\0]/)
    expect([peer.errors, peer.connection.handlers, peer.connection.isBusy]).toEqual([[], 0, false])
  })
  await fc.assert(property, seeded(1000))
})
