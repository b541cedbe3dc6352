import { expect, test } from 'bun:test'
import { bestOf } from '../../src/processes/enter/choose.ts'

test('a ready container wins, then one that stays, then the oldest', () => {
  const ranked = [
    { isReady: true, isLeaving: false, createdMs: 3 },
    { isReady: true, isLeaving: false, createdMs: 4 },
    { isReady: true, isLeaving: true, createdMs: 2 },
    { isReady: false, isLeaving: false, createdMs: 1 },
  ]
  for (const [at, best] of ranked.entries()) expect(bestOf(ranked.slice(at).reverse())).toBe(best)
  expect(bestOf([])).toBeUndefined()
})
