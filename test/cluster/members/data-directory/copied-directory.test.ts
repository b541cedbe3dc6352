import { expect, test } from 'bun:test'
import type { Hello } from '../../../../src/cluster/link/hello.ts'
import {
  CopyDetector,
  type LiveProcess,
  lostEntries,
} from '../../../../src/cluster/members/data-directory/copied-directory.ts'
import type { Message } from '../../../../src/raft/core/types.ts'

const helloOf = (incarnation: string, starts: number | undefined) =>
  ({ nodeId: 2, incarnation, starts, address: `${incarnation}:1` }) as Hello

function watch() {
  const world: { live?: LiveProcess | undefined; nowMs: number } = { nowMs: 0 }
  const detector = new CopyDetector({ processOf: () => world.live, monotonicMs: () => world.nowMs })
  const first = helloOf('first', 5)
  expect(detector.admit(first)).toBeUndefined()
  world.live = { hello: first, receivedMs: 0 }
  return { world, detector, first }
}

test('a second process is a clone only if the first still responds', () => {
  const { world, detector, first } = watch()
  expect(detector.admit(helloOf('second', 6))?.code).toBe('still-connected')
  world.live = { hello: first, receivedMs: 2000 }
  expect(detector.admit(helloOf('second', 6))?.message).toContain('already runs at first:1')
  expect(detector.admit(first)).toBeUndefined()
  expect(detector.warnings()).toMatchObject([{ code: 'node-cloned' }])
  world.nowMs = 61_000
  expect(detector.warnings()).toEqual([])
})

test('a node that moved is admitted when its old connection has ended', () => {
  const { world, detector } = watch()
  for (world.nowMs of [0, 3000]) {
    expect(detector.admit(helloOf('moved', 6))?.code).toBe('still-connected')
  }
  world.live = undefined
  expect(detector.admit(helloOf('moved', 6))).toBeUndefined()
  expect(detector.warnings()).toEqual([])
})

test('a start that repeats an earlier one is a rollback, and an older release is not', () => {
  const { world, detector } = watch()
  world.live = undefined
  expect(detector.admit(helloOf('copy', 5))?.code).toBe('rolled-back')
  expect(detector.admit(helloOf('older release', undefined))).toBeUndefined()
})

test('only a current heartbeat beyond the end of the log shows lost entries', () => {
  const log = { commit: 8, status: () => ({ term: 3, lastIndex: 10 }) }
  const lost = (type: Message['type'], term: number, commit: number) =>
    lostEntries({ type, term, commit } as Message, log)
  expect(lost('MsgHeartbeat', 3, 11)).toContain('entry 11, but its log ends at 10')
  expect(lost('MsgHeartbeat', 3, 10)).toBeUndefined()
  expect(lost('MsgHeartbeat', 2, 11)).toBeUndefined()
  expect(lost('MsgApp', 3, 11)).toBeUndefined()
})
