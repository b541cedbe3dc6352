/** What a client gets for frames that are wrong, or far too many. */
import { afterEach, expect, test } from 'bun:test'
import {
  encodeFrame,
  encodeSettings,
  frameTypes as types,
  windowMax,
} from '../../../src/http/server/http2/frames.ts'
import type { ServerRequest } from '../../../src/http/server/request.ts'
import {
  block,
  closePeers,
  data,
  get,
  headers,
  never,
  type Pairs,
  Peer,
  reset,
  responseOf,
  windowUpdate,
} from './peer.ts'

afterEach(closePeers)

const malformed = '400 reset protocol'
const zeros = (length: number) => Buffer.alloc(length)
const upload = (...more: Pairs) => headers(1, [...get, ...more], false)
const rawHead = (...bytes: number[]) => encodeFrame(types.headers, 5, 1, Buffer.from(bytes))
const unfinished = encodeFrame(types.headers, 1, 1, block(get))
const ping = encodeFrame(types.ping, 0, 0, zeros(8))
const times = (count: number, make: (id: number) => Buffer | Buffer[]) =>
  Array.from({ length: count }, (_, at) => make(2 * at + 1)).flat()

function recording() {
  const requests: ServerRequest[] = []
  const peer = new Peer(request => {
    requests.push(request)
    return never(request)
  })
  return { peer, requests }
}

test.each<[string, Buffer[], string]>([
  ['an even stream', [headers(2)], 'ended protocol'],
  ['a lower stream', [headers(3), headers(1)], 'ended protocol'],
  ['data before a head', [data(1, zeros(1))], 'ended protocol'],
  ['a push', [encodeFrame(types.pushPromise, 4, 1, zeros(4))], 'ended protocol'],
  ['a frame within a block', [unfinished, ping], 'ended protocol'],
  ['a lone continuation', [encodeFrame(types.continuation, 4, 1)], 'ended protocol'],
  ['too much padding', [upload(), encodeFrame(0, 8, 1, Buffer.from([2, 0]))], 'ended protocol'],
  ['a tiny frame size', [encodeSettings([[5, 1]])], 'ended protocol'],
  ['a large frame', [upload(), data(1, zeros(16_385))], 'ended frameSize'],
  ['a short ping', [encodeFrame(types.ping, 0, 0)], 'ended frameSize'],
  ['a huge window', [windowUpdate(0, windowMax)], 'ended flowControl'],
  ['an unknown index', [rawHead(128 + 62)], 'ended compression'],
  ['a large table', [rawHead(63, 255, 127)], 'ended compression'],
  ['a cut value', [rawHead(4, 5, 47)], 'ended compression'],
  ['padding of zeros', [rawHead(4, 129, 0)], 'ended compression'],
  ['an end marker', [rawHead(4, 132, 255, 255, 255, 255)], 'ended compression'],
  ['data after the end', [headers(1), data(1, zeros(1))], 'reset streamClosed'],
  ['a long body', [upload(['content-length', '1']), data(1, zeros(2))], 'reset protocol'],
  ['a short body', [upload(['content-length', '3']), data(1, zeros(2), true)], 'reset protocol'],
  ['an exceeded window', [upload(), ...times(40, () => data(1, zeros(16e3)))], 'reset flowControl'],
  ['a length without a body', [headers(1, [...get, ['content-length', '1']])], malformed],
  ['a line end in a value', [upload(['a', 'b\r\nc: d'])], malformed],
  ['a colon in a name', [upload(['a: b', 'c'])], malformed],
  ['a capital in a name', [upload(['Content-Length', '1'])], malformed],
  ['two paths', [upload([':path', '/a'])], malformed],
  ['a space in the path', [headers(1, get.with(2, [':path', '/ HTTP/1.1']))], malformed],
  ['a URL as the path', [headers(1, get.with(2, [':path', 'https://a/']))], malformed],
  ['a path in the host', [upload([':authority', 'a/b'])], malformed],
  ['a late pseudo-header', [upload(['a', 'b'], [':authority', 'a'])], malformed],
  ['a blank before a value', [upload(['a', ' b'])], malformed],
  ['a blank after a value', [upload(['a', 'b\t'])], malformed],
  ['a connection header', [upload(['connection', 'keep-alive'])], malformed],
  ['a transfer coding', [upload(['te', 'trailers, deflate'])], malformed],
  ['a second host', [upload([':authority', 'a'], ['host', 'b'])], malformed],
  ['a path in trailers', [upload(), headers(1)], 'reset protocol'],
  ['trailers before the end', [upload(), headers(1, [['a', 'b']], false)], 'reset protocol'],
  ['a head after the end', [headers(1), headers(1)], 'reset streamClosed'],
  ['data after a reset', [upload(), reset(1), data(1, zeros(1))], 'reset streamClosed'],
  ['a dependency on itself', [encodeFrame(2, 0, 1, Buffer.of(0, 0, 0, 1, 9))], 'ended protocol'],
  ['too many fields', [upload(...Array(200).fill(['a', 'b']))], '431'],
])('%s is refused', async (_, frames, outcome) => {
  const peer = new Peer(never)
  await peer.exchange(...frames)
  expect([peer.outcome(), peer.errors]).toEqual([outcome, []])
})

test.each<[string, Buffer[]]>([
  ['resets', times(5000, id => [headers(id), reset(id)])],
  ['provoked resets', times(5000, id => [headers(id), windowUpdate(id, windowMax)])],
  ['streams above the limit', times(5000, id => headers(id))],
  ['settings', times(5000, () => encodeSettings([]))],
  ['pings', times(5000, () => ping)],
  ['empty data', [upload(), ...times(5000, () => data(1, zeros(0)))]],
  ['continuations', [unfinished, ...times(5000, () => encodeFrame(types.continuation, 0, 1))]],
  ['references', [rawHead(...block([['a', 'b'.repeat(4000)]], 64), ...zeros(9000).fill(190))]],
])('a flood of %s ends the connection', async (_, frames) => {
  const { peer, requests } = recording()
  await peer.exchange(...frames)
  expect(peer.outcome()).toBe('ended calmDown')
  expect(requests.length).toBeLessThanOrEqual(512)
  expect(requests.every(({ signal }) => signal.aborted)).toBe(true)
})

test('an empty value, TE and another spelling of the host are accepted', async () => {
  const { peer, requests } = recording()
  await peer.exchange(upload([':authority', 'a'], ['host', 'A:443'], ['te', 'trailers'], ['b', '']))
  expect(requests).toHaveLength(1)
})

test('data on a finished stream is refused once', async () => {
  const peer = new Peer(() => responseOf(zeros(1)))
  await peer.exchange(headers(1))
  await peer.exchange(data(1, zeros(1)), data(1, zeros(1)))
  expect([peer.outcome(), peer.payloads('reset', 1).length]).toEqual(['200 reset streamClosed', 1])
})

test('a client may ping and reset with every request', async () => {
  const peer = new Peer(() => responseOf(zeros(1)))
  const frames = times(3000, id => [headers(id), reset(Math.max(1, id - 200)), ping])
  while (frames.length > 0) await peer.exchange(...frames.splice(0, 300))
  expect(peer.outcome(5999)).toBe('200')
})

test('many frames are spread over turns of the event loop', async () => {
  const { peer, requests } = recording()
  peer.feed(...times(5000, () => windowUpdate(0, 1)), headers(1))
  expect([peer.isPaused, requests.length]).toEqual([true, 0])
  await peer.exchange()
  expect([peer.isPaused, requests.length]).toEqual([false, 1])
})

test('a client that does not read gets one write, and is closed when idle', async () => {
  const peer = new Peer(() => responseOf(zeros(1e6)), 1000)
  peer.stall(true)
  await peer.exchange(
    encodeSettings([[4, 1e9]]),
    windowUpdate(0, 1e9),
    ...times(9, id => headers(id)),
  )
  expect(peer.unread).toHaveLength(1)
  for (let sweep = 0; sweep < 3; sweep++) {
    peer.feed(ping)
    peer.connection.sweep()
  }
  expect(peer.state).toBe('destroyed')
})

test('padding, priority, continuations, cookies and trailers are understood', async () => {
  const { peer, requests } = recording()
  const fields = block([...get, ['host', 'a.test'], ['cookie', 'a=1'], ['cookie', 'b=2']])
  const first = Buffer.from([2, ...zeros(5), ...fields.subarray(0, 7), 0, 0])
  await peer.exchange(
    encodeFrame(99, 0, 7, zeros(3)),
    encodeFrame(types.headers, 40, 1, first),
    encodeFrame(types.continuation, 4, 1, fields.subarray(7)),
    encodeFrame(types.data, 8, 1, Buffer.from([1, 42, 0])),
    headers(1, [['x-sum', '1']]),
  )
  const [request] = requests
  expect([request?.url, request?.headers.get('cookie')]).toEqual(['https://a.test/', 'a=1; b=2'])
  expect([...((await request?.bytes()) ?? [])]).toEqual([42])
})

test('after GOAWAY, running requests finish and later ones do not start', async () => {
  let calls = 0
  const peer = new Peer(async request => {
    calls += 1
    return responseOf(await request.bytes())
  })
  await peer.exchange(upload())
  peer.connection.goAway()
  await peer.exchange(headers(3, get, false), ...times(2500, () => data(3, zeros(50))))
  expect([peer.payloads('goAway')[0]?.readUInt32BE(), peer.state]).toEqual([1, 'open'])
  await peer.exchange(data(1, zeros(1), true))
  expect([peer.outcome(), calls, peer.state]).toEqual(['200', 1, 'ended'])
})
