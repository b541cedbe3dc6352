/** The windows of uploads, and the timeouts for clients that stop. No real time passes. */
import { afterEach, expect, test } from 'bun:test'
import { buffers, Claim } from '../../../src/base/buffers.ts'
import { encodeFrame, encodeSettings, frameTypes } from '../../../src/http/server/http2/frames.ts'
import { streamWindowBytes } from '../../../src/http/server/http2/upload.ts'
import type { Handler } from '../../../src/http/server/response.ts'
import { limitBuffers } from '../../buffers.ts'
import { endlessResponse } from '../serve.ts'
import {
  block,
  closePeers,
  data,
  get,
  headers,
  never,
  Peer,
  responseOf,
  windowUpdate,
} from './peer.ts'

afterEach(closePeers)

const zeros = Buffer.alloc(16_384)

/** In each round trip, sends all that the window allows, until it stays shut. */
async function upload(peer: Peer, length: number): Promise<{ sent: number; trips: number }> {
  const allowed = () => Math.min(length, streamWindowBytes + peer.granted(1))
  let [sent, trips] = [0, 0]
  peer.feed(headers(1, [...get, ['content-length', String(length)]], false))
  for (; sent < allowed(); trips++) {
    for (const limit = allowed(); sent < limit;) {
      const piece = zeros.subarray(0, limit - sent)
      sent += piece.length
      peer.feed(data(1, piece, sent === length))
    }
    await peer.exchange()
  }
  return { sent, trips }
}

test.each([
  [0, 10e6, 2],
  [64 * 2 ** 20, 10 * streamWindowBytes, 10],
])('while others hold %d, %d bytes take %d round trips', async (heldBytes, sent, trips) => {
  using _ = limitBuffers(256 * 2 ** 20)
  const [before, others] = [buffers.bytes, new Claim(undefined)]
  others.resize(heldBytes)
  const peer = new Peer(request => request.bytes().then(() => responseOf(zeros)))
  expect(await upload(peer, sent)).toEqual({ sent, trips })
  others.resize(0)
  expect([peer.outcome(), buffers.bytes]).toEqual(['200', before])
})

test('uploads whose readers stop stay within the budget, and return it', async () => {
  // Windows grow until an app holds half of its share, which is three quarters of the budget.
  using _ = limitBuffers(4e6 / 0.375)
  const before = buffers.bytes
  const readPieces = 5
  const readSome: Handler = async request => {
    const reader = request.body?.getReader()
    for (let count = 0; count < readPieces; count++) await reader?.read()
    return never(request)
  }
  const peers = Array.from({ length: 20 }, () => new Peer(readSome))
  let extraBytes = 0
  for (const peer of peers) {
    extraBytes += (await upload(peer, 1e9)).sent - streamWindowBytes - readPieces * zeros.length
  }
  // The first windows count too.
  expect(extraBytes + peers.length * streamWindowBytes).toBeWithin(3e6, 4.2e6)
  for (const peer of peers) peer.destroy()
  expect(buffers.bytes).toBe(before)
})

test.each([true, false])('a refused upload is stopped; the client answers: %p', async answers => {
  const peer = new Peer(() => ({ ...responseOf(zeros), status: 401 }))
  expect([(await upload(peer, 1e9)).sent, peer.outcome()]).toEqual([streamWindowBytes, '401'])
  if (answers) await peer.exchange(encodeFrame(frameTypes.ping, 1, 0, peer.payloads('ping')[0]))
  else await peer.wait(6)
  await peer.exchange(data(1, zeros))
  expect([peer.outcome(), peer.payloads('reset', 1).length]).toEqual(['401 reset none', 1])
})

test('a short refused upload may finish', async () => {
  const peer = new Peer(() => ({ ...responseOf(zeros), status: 401 }))
  expect([(await upload(peer, 5e5)).sent, peer.outcome()]).toEqual([5e5, '401'])
})

test('an upload that is given up fails only after its refusal has been sent', async () => {
  const failures: string[] = []
  const peer = new Peer(request => {
    request.bytes().catch(error => failures.push(error.name))
    return { ...responseOf(zeros), status: 401 }
  })
  const head = headers(1, [...get, ['content-length', '9000000']], false)
  await peer.exchange(encodeSettings([[4, 10]]), head)
  await peer.exchange(data(1, zeros, true))
  expect(failures).toEqual([])
  await peer.exchange(windowUpdate(1, zeros.length))
  expect([peer.outcome(), failures]).toEqual(['401', ['AbortError']])
})

test('a stalled stream is reset, but not a slow, a silent or a held one', async () => {
  const stalled = endlessResponse()
  const handlers: Handler[] = [
    stalled.handle,
    endlessResponse().handle,
    () => ({ status: 200, lines: '', body: new ReadableStream(), length: undefined }),
    request => {
      request.isHeld = true
      return responseOf(zeros)
    },
  ]
  const ids = [1, 3, 5, 7]
  const peer = new Peer(request => (handlers.shift() ?? never)(request))
  await peer.exchange(encodeSettings([[4, 10]]), ...ids.map(id => headers(id)))
  await peer.wait(59)
  expect(peer.outcome()).toBe('200')
  await peer.exchange(windowUpdate(3, 10))
  await peer.wait(59)
  expect(ids.map(id => peer.outcome(id))).toEqual(['200 reset cancel', '200', '200', '200'])
  expect(stalled.seen.isCancelled).toBe(true)
})

test('streams that wait for their turn are reset only when the connection stops', async () => {
  const ids = [1, 3, 5]
  const peer = new Peer(() => responseOf(Buffer.alloc(1e5)))
  await peer.exchange(...ids.map(id => headers(id)))
  for (let step = 0; step < 3; step++) {
    await peer.exchange(windowUpdate(0, 10))
    await peer.wait(50)
  }
  expect(ids.map(id => peer.outcome(id))).toEqual(ids.map(() => '200'))
  await peer.wait(12)
  expect(ids.map(id => peer.outcome(id))).toEqual(ids.map(() => '200 reset cancel'))
})

test('a connection whose socket stays full is closed', async () => {
  const peer = new Peer(() => responseOf(zeros))
  peer.stall(true)
  await peer.exchange(headers(1))
  await peer.wait(59)
  expect(peer.state).toBe('open')
  await peer.wait(2)
  expect(peer.state).toBe('destroyed')
})

test.each([
  ['block', encodeFrame(frameTypes.headers, 1, 1, block(get))],
  ['frame', headers(1).subarray(0, 12)],
])('a head with an unfinished %s times out', async (_, bytes) => {
  const peer = new Peer(never)
  await peer.exchange(bytes)
  await peer.wait(59)
  expect(peer.state).toBe('open')
  await peer.wait(2)
  expect(peer.outcome()).toBe('ended calmDown')
})
