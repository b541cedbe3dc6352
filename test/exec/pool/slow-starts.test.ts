import { expect, test } from 'bun:test'
import { call, hello, poolOf, takeEffects } from './harness.ts'

test("starts that never finish delay another app by a second, and their own app's for good", () => {
  const stuck = { ...hello, key: 'stuck', appId: 'odd', memoryMb: 16, instancesMin: 30 }
  const sibling = { ...hello, key: 'sibling', appId: 'odd' }
  const pool = poolOf([stuck, sibling, hello])
  expect(takeEffects(pool)).toHaveLength(4)
  pool.acquire('sibling', call('a'), 0)
  pool.acquire('hello', call('b'), 0)
  pool.tick(999)
  expect(takeEffects(pool)).toEqual([])
  pool.tick(1000)
  expect(takeEffects(pool)).toEqual(['start hello 5'])
  pool.ready(5, 1010)
  pool.tick(20_000)
  expect(takeEffects(pool)).toEqual(['assign b 5'])
})
