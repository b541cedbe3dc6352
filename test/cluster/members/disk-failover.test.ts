import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { leaderWithRoom } from '../../../src/cluster/members/disk-failover.ts'
import { seeded } from '../../seed.ts'

const thresholds = [128, 64, 4]
const choose = (own: number, ...others: number[]) =>
  leaderWithRoom(
    own,
    others.map((freeBytes, id) => ({ id, freeBytes })),
    thresholds,
  )

test('the voter with the most space takes over, if it can do what the leader cannot', () => {
  expect([choose(10, 500, 900), choose(10, 100, 20), choose(0, 10, 2)]).toEqual([1, 0, 0])
  expect([choose(200, 9000), choose(10, 60), choose(63, 65), choose(0)]).toEqual(
    Array(4).fill(undefined),
  )
})

test('leadership moves at most once while the disks stay as they are', async () => {
  const disks = fc.array(fc.nat(300), { minLength: 2, maxLength: 7 })
  await fc.assert(
    fc.property(disks, ([own = 0, ...others]) => {
      const to = choose(own, ...others)
      return to === undefined || choose(others[to] ?? 0, own, ...others) === undefined
    }),
    seeded(100),
  )
})
