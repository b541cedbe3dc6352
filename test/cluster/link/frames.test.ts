import { describe, expect, test } from 'bun:test'
import * as fc from 'fast-check'
import {
  type FrameKind,
  FrameReader,
  frameKinds,
  helloBytesMax,
  joinHead,
  jsonFrame,
  makeFrame,
  splitHead,
} from '../../../src/cluster/link/frames.ts'
import { seeded } from '../../seed.ts'

const kinds = Object.values(frameKinds)

/** Pushes `bytes` in chunks, cycling through the given sizes. */
function readInChunks(bytes: Uint8Array, sizes: readonly number[]) {
  const reader = new FrameReader()
  const frames: { kind: FrameKind; payload: number[] }[] = []
  let error: string | undefined
  for (let at = 0, turn = 0; at < bytes.length && error === undefined; turn++) {
    const size = sizes[turn % sizes.length] as number
    const chunk = Buffer.from(bytes.subarray(at, at + size))
    const take = (kind: FrameKind, payload: Uint8Array) =>
      frames.push({ kind, payload: [...payload] })
    error = reader.push(chunk, take, () => true)
    at += size
  }
  return { frames, fault: error }
}

const sizes = fc.array(fc.integer({ min: 1, max: 50 }), { minLength: 1, maxLength: 5 })

describe('frames', () => {
  test('are decoded intact, however the bytes are split', async () => {
    const frame = fc.tuple(fc.constantFrom(...kinds), fc.uint8Array({ maxLength: 60 }))
    await fc.assert(
      fc.property(fc.array(frame), sizes, (frames, pieces) => {
        const bytes = Buffer.concat(frames.map(([kind, payload]) => makeFrame(kind, payload)))
        expect(readInChunks(bytes, pieces)).toEqual({
          frames: frames.map(([kind, payload]) => ({ kind, payload: [...payload] })),
          fault: undefined,
        })
      }),
      seeded(),
    )
  })

  test('arbitrary bytes give frames or an error', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), sizes, (bytes, pieces) => {
        const { frames, fault: error } = readInChunks(bytes, pieces)
        return frames.length <= bytes.length / 5 && (error === undefined || error.length > 0)
      }),
      seeded(1000),
    )
  })

  test('a length over the limit is an error before anything is allocated', () => {
    const head = new Uint8Array([0xff, 0xff, 0xff, 0xff, frameKinds.hello])
    expect(readInChunks(head, [5]).fault).toBe(
      `a frame of 4294967295 bytes where ${helloBytesMax} are allowed`,
    )
    expect(readInChunks(new Uint8Array([0, 0, 0, 0, 1]), [1]).fault).toBe('a frame without a kind')
    expect(readInChunks(new Uint8Array([1, 0, 0, 0, 99]), [5]).fault).toContain(
      'unknown kind of frame',
    )
  })

  test('are not read after one that closes the connection', () => {
    const reader = new FrameReader()
    let count = 0
    const two = Buffer.concat([jsonFrame(frameKinds.hello, 1), jsonFrame(frameKinds.hello, 2)])
    reader.push(
      two,
      () => count++,
      () => count === 0,
    )
    expect(count).toBe(1)
  })
})

describe('a head and a body', () => {
  test('round-trip through their encoding', async () => {
    await fc.assert(
      fc.property(fc.jsonValue(), fc.uint8Array(), (head, body) => {
        const split = splitHead(joinHead(head, body))
        expect(split?.head).toEqual(JSON.parse(JSON.stringify(head)))
        expect([...(split?.body ?? [])]).toEqual([...body])
      }),
      seeded(),
    )
  })

  test('are not decoded from other bytes', () => {
    expect(splitHead(new Uint8Array([1, 0, 0]))).toBeUndefined()
    expect(splitHead(new Uint8Array([9, 0, 0, 0, 0x31]))).toBeUndefined()
    expect(splitHead(new Uint8Array([1, 0, 0, 0, 0x7b]))).toBeUndefined()
    expect(splitHead(new Uint8Array([1, 0, 0, 0, 0xff]))).toBeUndefined()
  })
})
