/** When an epoch releases the answer to a read. */
import { expect, test } from 'bun:test'
import { trialWork } from '../../../src/redis/data/work.ts'
import { Epoch, type EpochDeps, type ThreadEvents } from '../../../src/redis/replication/epoch.ts'
import type { RedisDb } from '../../../src/store/redis/db.ts'
import { noBatch } from '../../../src/store/redis/entry.ts'
import { limits } from './executor.ts'

function openEpoch() {
  const position = { index: 1, epoch: 1, leader: 1, sequence: 0, nowMs: 0, hash: 0n }
  const reads: Parameters<EpochDeps['member']['read']>[0][] = []
  const proposals: Parameters<EpochDeps['member']['propose']>[1][] = []
  const sent: string[] = []
  const timers = new Set<{ delayMs: number; run: () => void }>()
  const after = (delayMs: number, run: () => void) => {
    const timer = { delayMs, run }
    timers.add(timer)
    return () => void timers.delete(timer)
  }
  const started = { passes: 0 }
  let nowMs = 0
  let thread: ThreadEvents | undefined
  const deps: EpochDeps = {
    member: {
      read: done => void reads.push(done),
      propose: (_, done) => void proposals.push(done),
    },
    db: { position, durablePosition: position, unwrittenEffects: () => '' } as RedisDb,
    scheduler: { monotonicMs: () => nowMs, soon: run => run(), after },
    wallMs: () => 0,
    limits,
    passBytes: 1024,
    trialWork,
    apps: () => new Map(),
    publish: () => {},
    spareBytes: () => 0,
    onFault: reportError,
    startThread: (_, events) => {
      thread = events
      return {
        post: () => {
          started.passes++
        },
        adopt: () => {},
        runLong: () => {},
        stop: () => noBatch,
      }
    },
  }
  const epoch = new Epoch(deps, () => {})
  epoch.open(
    { epoch: 1, stream: 1, isFence: false },
    { send: answer => void sent.push(answer), close: () => {} },
  )
  const endPass = (sequence: number, entry: string, answer: string, nowMs = 0) =>
    thread?.output({
      entry,
      sequence,
      nowMs,
      parcels: [[1, answer]],
      wakeInMs: 1,
      isIdle: true,
      longInputs: undefined,
    })
  const confirm = (isLeader: boolean) => reads.shift()?.(isLeader)
  const commit = () => {
    position.sequence += 1
    proposals.shift()?.(undefined, { index: ++position.index, result: true })
  }
  const waitBriefly = () => {
    nowMs += 100
    for (const timer of [...timers]) if (timer.delayMs < 100 && timers.delete(timer)) timer.run()
  }
  return { epoch, sent, started, endPass, confirm, commit, waitBriefly }
}

test('a read is answered only after a confirmation that began after it', () => {
  const { sent, endPass, confirm } = openEpoch()
  endPass(0, '', 'first')
  endPass(0, '', 'second')
  expect(sent).toEqual([])
  confirm(true)
  confirm(false)
  expect(sent).toEqual(['first'])
})

test('a read is answered only once the rows that it saw are committed', () => {
  const { sent, endPass, confirm, commit } = openEpoch()
  endPass(1, 'write', 'beside the write')
  endPass(1, '', 'after the write')
  confirm(true)
  expect(sent).toEqual([])
  commit()
  expect(sent.toSorted()).toEqual(['after the write', 'beside the write'])
})

test('passes go on during slow commits, until those hold as much as one full pass', () => {
  const { started, endPass, commit, waitBriefly } = openEpoch()
  for (const sequence of [1, 2, 3]) {
    endPass(sequence, 'x'.repeat(400), '')
    waitBriefly()
  }
  expect(started.passes).toBe(2)
  commit()
  expect(started.passes).toBe(3)
})

test('reads get no earlier time than a pass saw, although the wall clock has gone back', () => {
  const { epoch, endPass } = openEpoch()
  endPass(0, '', 'time', 5000)
  expect(epoch.nowMs).toBe(5000)
})
