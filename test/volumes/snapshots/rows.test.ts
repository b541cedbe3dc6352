/** Frequent snapshots in the real state, with the retention and the thinning that work on it. */
import { expect, test } from 'bun:test'
import { findSnapshot, listRow, sharesRow } from '../../../src/model/volumes/snapshot-rows.ts'
import type { PackSizes, StoredSnapshot, Volume } from '../../../src/model/volumes/volume.ts'
import { StateDb } from '../../../src/store/state/db.ts'
import { volumes } from '../../../src/store/state/kinds/volumes.ts'
import { planThinning, type Reach } from '../../../src/volumes/room/thinning.ts'
import { snapshotsToDrop } from '../../../src/volumes/snapshots/retention.ts'

class Recorder implements Disposable {
  readonly db = new StateDb(':memory:')
  readonly state = volumes.queries(this.db.rows)
  readonly taken: StoredSnapshot[] = []
  readonly #limitBytes: number

  constructor(limitBytes = Infinity) {
    this.#limitBytes = limitBytes
    this.#apply('volume.create', { id: 'v', name: 'shop/db', home: 1 })
    this.#apply('volume.change', { id: 'v', revision: 0, change: { do: 'open' } })
  }

  get volume(): Volume {
    return this.state.volumes()[0] as Volume
  }

  get kept(): StoredSnapshot[] {
    const listed = this.state.volumeSnapshots('v').flatMap(listRow)
    return listed.flatMap(({ number }) => this.taken[number - 1] ?? [])
  }

  /** Adds a snapshot that has one pack of its own, and shares one with its neighbours. */
  record(second: number, reason: StoredSnapshot['reason'] = 'periodic'): void {
    const number = this.taken.length + 1
    const root = `root${number}`
    const packs: PackSizes = { [root]: 10, base: 1, [`shared${Math.floor(number / 7)}`]: 1 }
    const common = { number, atMs: second * 1000, reason, root, sizes: {}, copiedBytes: 0 }
    const snapshot = { ...common, pauseMs: 0, ...(reason === 'periodic' && { isFrequent: true }) }
    const { last, revision } = this.volume
    const all = sharesRow(last, snapshot) ? [] : this.state.volumeSnapshots('v')
    const drops = snapshotsToDrop([...all, { ...snapshot, packs }], this.#limitBytes)
    const change = { do: 'snapshot', snapshot, packs, drops }
    this.#apply('volume.change', { id: 'v', revision, change })
    this.taken.push({ ...snapshot, packs })
  }

  delete(numbers: readonly number[]): void {
    this.#apply('volume.snapshots.delete', { id: 'v', revision: this.volume.revision, numbers })
  }

  expectExactPacks(): void {
    const { kept, state } = this
    const rows = state.volumeSnapshots('v')
    expect(kept.map(({ number }) => findSnapshot(rows, number))).toEqual(kept)
    const needed = new Set(kept.flatMap(({ packs }) => Object.keys(packs)))
    expect(new Set(state.volumePacks())).toEqual(needed)
  }

  [Symbol.dispose](): void {
    this.db[Symbol.dispose]()
  }

  #apply(type: keyof typeof volumes.rules, fields: object): void {
    this.db.amend(tx => {
      const { outcome } = volumes.rules[type].apply(tx, fields as never)
      expect(outcome.ok).toBe(true)
    })
  }
}

test('frequent snapshots share a row for each minute, and go after an hour', () => {
  using recorder = new Recorder()
  recorder.record(0, 'manual')
  for (let second = 15; second <= 2.5 * 3600; second += 15) recorder.record(second)
  const seconds = recorder.kept.map(({ atMs }) => atMs / 1000)
  expect(seconds.slice(0, 3)).toEqual([0, 3585, 1.5 * 3600])
  expect(seconds).toHaveLength(2 + 241)
  expect(recorder.state.volumeSnapshots('v')).toHaveLength(2 + 61)
  recorder.expectExactPacks()
})

test('any snapshot of a row can be deleted, and the others keep their packs', () => {
  using recorder = new Recorder()
  for (let second = 0; second < 120; second += 6) recorder.record(second)
  for (const numbers of [[1], [10], [4, 7, 14], [20], [2, 3, 5, 6, 8]]) {
    recorder.delete(numbers)
    expect(recorder.kept.filter(({ number }) => numbers.includes(number))).toEqual([])
    recorder.expectExactPacks()
  }
  expect(recorder.kept).toHaveLength(9)
  expect(recorder.volume.last).toEqual(listRow(recorder.taken[18] as StoredSnapshot)[0])
})

test('frequent snapshots get only the space that the others leave', () => {
  using recorder = new Recorder(100)
  recorder.record(0, 'manual')
  recorder.record(1, 'deploy')
  for (let second = 15; second <= 1.5 * 3600; second += 15) recorder.record(second)
  const { kept } = recorder
  expect(kept.slice(0, 3).map(({ atMs }) => atMs / 1000)).toEqual([0, 1, 3585])
  expect(kept.length).toBeWithin(20, 30)
  recorder.expectExactPacks()
})

test('a short disk loses the frequent snapshots first, the oldest before the newer', () => {
  using recorder = new Recorder()
  for (let second = 3570; second <= 4200; second += 15) recorder.record(second)
  const thin = (expendable: Reach, bytes: number): number[] => {
    const snapshots = recorder.state.volumeSnapshots('v')
    const histories = [{ volume: recorder.volume, snapshots, expendable }]
    const plan = planThinning({ histories, canFree: () => true, nowMs: 4_200_000 }, bytes)
    return plan.flatMap(({ numbers }) => numbers)
  }
  // The second is the last of its hour.
  expect(thin('older', 50)).toEqual([1, 3, 4, 5, 6])
  expect(thin('frequent', 400)).toEqual([])
  expect(thin('older', 400)).toContain(2)
})
