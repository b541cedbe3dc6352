import { expect, test } from 'bun:test'
import type { PackSizes, SnapshotReason, StoredSnapshot } from '../../src/model/volumes/volume.ts'
import { type History, planThinning } from '../../src/volumes/room/thinning.ts'
import { snapshotsToDrop } from '../../src/volumes/snapshots/retention.ts'

const minuteMs = 60_000

function snapshotOf(number: number, reason: SnapshotReason, packs: PackSizes): StoredSnapshot {
  const atMs = number * minuteMs
  return { number, atMs, reason, packs, root: '', sizes: {}, copiedBytes: 0, pauseMs: 0 }
}

function historyOf(
  expendable: History['expendable'],
  ...rows: [SnapshotReason, PackSizes][]
): History {
  const snapshots = rows.map((row, index) => snapshotOf(index + 1, ...row))
  const row = { id: 'v', name: 'shop/web', revision: 1, home: 1, epoch: 1, savedEpochs: [] }
  return {
    volume: { ...row, phase: 'open', lease: 'off', last: snapshots.at(-1) },
    snapshots,
    expendable,
  }
}

function thin(bytes: number, ...histories: History[]): number[] {
  const facts = { histories, canFree: (hash: string) => hash !== 'busy', nowMs: 10 * minuteMs }
  return planThinning(facts, bytes).flatMap(({ numbers }) => numbers)
}

test('the least valuable snapshots go first, and none for a hopeless request', () => {
  const history = historyOf(
    'older',
    ['manual', { a: 10 }],
    ['rollout', { b: 10 }],
    ['periodic', { c: 10 }],
    ['periodic', { d: 10 }],
    ['periodic', { e: 10 }],
  )
  expect(thin(0, history)).toEqual([])
  expect(thin(10, history)).toEqual([3])
  expect(thin(21, history)).toEqual([3, 4, 2])
  expect(thin(40, history)).toEqual([3, 4, 2, 1])
  expect(thin(41, history)).toEqual([])
  expect(thin(41, { ...history, expendable: 'all' })).toEqual([3, 4, 2, 1, 5])
  expect(thin(1, { ...history, expendable: 'none' })).toEqual([])
  const restoring = { ...history.volume, move: { to: 1, restores: 3 } }
  expect(thin(10, { ...history, volume: restoring })).toEqual([4])
})

test('a snapshot stays if its packs would not be freed', () => {
  const history = historyOf(
    'older',
    ['periodic', { present: 10 }],
    ['periodic', { busy: 10 }],
    ['periodic', { foreign: 10 }],
    ['manual', { pair: 10 }],
    ['manual', { pair: 10 }],
    ['periodic', { present: 10 }],
  )
  expect(thin(10, history, historyOf('older', ['periodic', { foreign: 10 }]))).toEqual([4, 5])
})

test('the files from before a search outlast any number of restores and any shortage', () => {
  for (const limitBytes of [1, Infinity]) {
    let all = [snapshotOf(1, 'rollout', { old: 10 })]
    for (let number = 2; number < 400; number += 2) {
      const saved = snapshotOf(number, 'restore', { [number]: 10 })
      const drops = snapshotsToDrop([...all, saved], limitBytes)
      all = [...all, saved].filter(one => !drops.includes(one.number))
      all.push({ ...saved, number: number + 1, packs: { old: 10 } })
    }
    expect(all.length).toBeLessThan(50)
    const oldest = all.map(({ number }) => number).filter(number => number <= 2)
    expect(oldest).toEqual(limitBytes === 1 ? [2] : [1, 2])
  }
  expect(thin(10, historyOf('all', ['restore', { a: 10 }], ['manual', { b: 10 }]))).toEqual([2])
})

test('a search keeps the periodic snapshots that it may try next, for an hour', () => {
  const all = Array.from({ length: 20 }, (_, at) => ({
    ...snapshotOf(at + 1, at === 4 ? 'restore' : 'periodic', { pack: 1 }),
    atMs: at * 60_000,
  }))
  expect(snapshotsToDrop(all, Infinity)[0]).toBe(6)
  const later = { ...snapshotOf(21, 'periodic', { pack: 1 }), atMs: 65 * 60_000 }
  expect(snapshotsToDrop([...all, later], Infinity)[0]).toBe(1)
})
