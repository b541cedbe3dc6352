import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { MessageReader, opcodes } from '../../src/http/websocket/frames.ts'
import { seeded } from '../seed.ts'

function serverFrame(first: number, payload: Buffer): Buffer {
  const { length } = payload
  const low = [length >> 8, length]
  const size =
    length < 126
      ? [length]
      : length < 65_536
        ? [126, ...low]
        : [127, 0, 0, 0, 0, 0, length >> 16, ...low]
  return Buffer.concat([Uint8Array.of(first, ...size), payload])
}

test('fragments with pings between them arrive in order, however the bytes are split', async () => {
  const sizes = fc.array(fc.constantFrom(0, 1, 125, 126, 65_535, 65_536), { minLength: 1 })
  const property = fc.property(sizes, fc.integer({ min: 1, max: 5000 }), (lengths, step) => {
    const parts = lengths.map((length, at) => Buffer.alloc(length, `part ${at}`))
    const ping = { opcode: opcodes.ping, payload: Buffer.from('ping') }
    const frames = parts.flatMap((part, at) => [
      serverFrame(0x80 | ping.opcode, ping.payload),
      serverFrame((at === 0 ? opcodes.binary : 0) | (at === parts.length - 1 ? 0x80 : 0), part),
    ])
    const bytes = Buffer.concat([...frames, ...frames])
    const reader = new MessageReader('server')
    const read = []
    let message = []
    for (let at = 0; at < bytes.length; at += step) {
      reader.push(bytes.subarray(at, at + step))
      for (let next = reader.next(); next !== undefined; next = reader.next()) {
        if (typeof next === 'string') expect(next).toBe('partial')
        else if (next.opcode === opcodes.ping)
          read.push({ opcode: next.opcode, payload: next.payload })
        else {
          expect(next.opcode).toBe(message.length === 0 ? opcodes.binary : opcodes.continuation)
          expect(next.isFinal || next.payload.length > 65_536).toBe(true)
          message.push(next.payload)
          if (!next.isFinal) continue
          read.push({ opcode: opcodes.binary, payload: Buffer.concat(message) })
          message = []
        }
      }
      expect(reader.heldBytes).toBeLessThanOrEqual(65_536 + 14)
    }
    const once = [
      ...parts.map(() => ping),
      { opcode: opcodes.binary, payload: Buffer.concat(parts) },
    ]
    expect(read).toEqual([...once, ...once])
  })
  await fc.assert(property, seeded(50))
})

test('a masked payload is restored, however the bytes are split', async () => {
  const bytesOf = (minLength: number, maxLength: number) =>
    fc.uint8Array({ minLength, maxLength, size: 'max' })
  const steps = fc.integer({ min: 1, max: 1000 })
  const property = fc.property(bytesOf(126, 900), bytesOf(4, 4), steps, (payload, key, step) => {
    const masked = payload.map((byte, at) => byte ^ (key[at % 4] ?? 0))
    const head = Uint8Array.of(0x82, 0xfe, payload.length >> 8, payload.length)
    const bytes = Buffer.concat([head, key, masked])
    const whole = Buffer.from(bytes)
    const reader = new MessageReader('client')
    expect(reader.isWholeMessage(whole)).toBe(true)
    expect(whole.subarray(8)).toEqual(Buffer.from(payload))
    let last: unknown
    for (let at = 0; at < bytes.length; at += step) {
      reader.push(bytes.subarray(at, at + step))
      for (let next = reader.next(); next !== undefined; next = reader.next()) last = next
    }
    expect(last).toMatchObject({ payload: Buffer.from(payload) })
  })
  await fc.assert(property, seeded(100))
})

test.each([
  ['text', '818201020304' + '6060', '818200000000' + '6162'],
  ['text beyond ASCII', '818201020304' + 'c2b4', '818200000000' + 'c3b6'],
  ['bytes', '828101020304' + 'fe', '828100000000' + 'ff'],
  ['text that is not UTF-8', '818101020304' + 'fe', undefined],
  ['a first fragment', '018001020304', undefined],
  ['a ping', '898001020304', undefined],
  ['half a frame', '818201020304' + '60', undefined],
  ['two frames', '818001020304'.repeat(2), undefined],
  ['a frame without a mask', '8100', undefined],
])('only one valid message of a client is passed on as its piece: %s', (_, hex, passed) => {
  const piece = Buffer.from(hex, 'hex')
  const [reader, inMessage] = [new MessageReader('client'), new MessageReader('client')]
  inMessage.push(Buffer.from('018001020304', 'hex'))
  inMessage.next()
  expect(inMessage.isWholeMessage(piece)).toBe(false)
  expect(reader.isWholeMessage(piece) ? piece.toString('hex') : undefined).toBe(passed)
})

test.each([
  ['a reserved bit', 'c100', 'malformed'],
  ['an unknown opcode', '8300', 'malformed'],
  ['a mask', '8180', 'malformed'],
  ['a fragmented ping', '0900', 'malformed'],
  ['a long ping', '897e', 'malformed'],
  ['a continuation of nothing', '8000', 'malformed'],
  ['a message inside another', '01008100', 'malformed'],
  ['text that is not UTF-8', '8101ff', 'not-utf8'],
  ['half a close code', '880103', 'malformed'],
  ['a close code that is never sent', '880203ee', 'malformed'],
  ['fragments that add up to too much', '020100807f0000000001000000', 'too-large'],
] as const)('%s is refused', (_, hex, expectedError) => {
  const reader = new MessageReader('server')
  reader.push(Buffer.from(hex, 'hex'))
  const first = reader.next()
  expect(first === 'partial' ? reader.next() : first).toBe(expectedError)
})

test("a client's frames are unmasked, and must have a mask", () => {
  const reader = new MessageReader('client')
  reader.push(Buffer.from('8185010203046060626064' + '8100', 'hex'))
  expect(reader.next()).toEqual({
    opcode: opcodes.text,
    isFinal: true,
    payload: Buffer.from('abade'),
  })
  expect(reader.next()).toBe('malformed')
})

test.each([
  ['is passed on', '€', undefined],
  ['is refused if its last character is cut off', Buffer.from('€').subarray(0, 2), 'not-utf8'],
])('long masked text that is split inside characters %s', (_, last, error) => {
  const text = Buffer.concat([Buffer.from('€'.repeat(100_000)), Buffer.from(last)])
  const key = [0x91, 2, 3, 0xf4]
  const head = Buffer.from([0x81, 0xff, ...Array(8).fill(0), ...key])
  head.writeUInt32BE(text.length, 6)
  const bytes = Buffer.concat([head, text.map((byte, at) => byte ^ (key[at % 4] ?? 0))])
  const reader = new MessageReader('client')
  const read = []
  for (let at = 0; at < bytes.length; at += 33_335) {
    reader.push(bytes.subarray(at, at + 33_335))
    for (let next = reader.next(); next !== undefined; next = reader.next()) read.push(next)
  }
  expect(read.find(one => typeof one === 'string' && one !== 'partial')).toBe(error)
  const payloads = read.flatMap(one => (typeof one === 'string' ? [] : [one.payload]))
  expect(payloads.length).toBeGreaterThan(3)
  if (error === undefined) expect(Buffer.concat(payloads).equals(text)).toBe(true)
})
