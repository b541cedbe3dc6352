import { expect, test } from 'bun:test'
import { chooseCopy } from '../../src/keys/choose.ts'
import { isContinuationOf, type KeyRing, withKey } from '../../src/store/key-ring.ts'

const copy = (id: string, opens = 1, isConfirmed = false) => ({ id, opens, isConfirmed })

test('stored values decide before the majority, and that before a running node', () => {
  expect(chooseCopy([copy('a', 0), copy('a', 0, true), copy('b', 3)])?.id).toBe('b')
  expect(chooseCopy([copy('a'), copy('b', 1, true), copy('a')])?.id).toBe('a')
  expect(chooseCopy([copy('a'), copy('b', 1, true)])?.id).toBe('b')
  expect(chooseCopy([copy('a'), copy('b')])).toBeUndefined()
  expect(chooseCopy([])).toBeUndefined()
})

test('a rotated ring whose first key is damaged does not continue the real one', () => {
  const key = (fill: number, generation: number) => ({
    bytes: Buffer.alloc(32, fill),
    generation,
    signsFromMs: 0,
  })
  const ring: KeyRing = [key(0, 0), key(1, 1)]
  expect(isContinuationOf(ring, ring)).toBe(true)
  expect(isContinuationOf(withKey(ring, key(2, 2)), ring)).toBe(true)
  expect(isContinuationOf([key(9, 0), key(1, 1)], ring)).toBe(false)
})
