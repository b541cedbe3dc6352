import { expect, test } from 'bun:test'
import { verdictOf } from '../../src/cluster/repair/verdict.ts'

test.each([
  ['aa', 3, 'agrees'],
  ['aab', 3, 'agrees'],
  ['abb', 3, 'outvoted'],
  ['a', 3, 'open'],
  ['ab', 3, 'disputed'],
  ['ab', 2, 'disputed'],
  ['abc', 3, 'disputed'],
  ['aabb', 4, 'disputed'],
  ['abb', 5, 'disputed'],
  ['aa', 5, 'open'],
] as const)('the hashes %s of %d members: the first %s', (hashes, count, kind) => {
  const [own = '', ...others] = hashes
  expect(verdictOf(own, new Map(others.entries()), count).kind).toBe(kind)
})
