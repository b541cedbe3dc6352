/** When the applier commits the state machine's transaction, in simulated time. */
import { expect, test } from 'bun:test'
import { Applier, type ApplierOptions } from '../../src/raft/applier.ts'
import { memberLimits } from '../../src/raft/member-options.ts'

/** Applies the given numbers of entries, `settleMs` apart, and returns the count at each commit. */
function settledCounts(batches: readonly number[]): number[] {
  const timers = new Set<() => void>()
  const after = (_ms: number, run: () => void) => {
    timers.add(run)
    return () => timers.delete(run)
  }
  const settled: number[] = []
  let applied = 0
  const applier = new Applier({
    machine: { apply: (entries: unknown[]) => entries, settle: () => settled.push(applied) },
    scheduler: { monotonicMs: () => 0, after, soon: (run: () => void) => after(0, run) },
    observer: { applied() {} },
    limits: { ...memberLimits, settleMax: 100 },
    onApplied: () => applied++,
  } as unknown as ApplierOptions)
  for (const count of batches) {
    for (let left = count; left > 0; left--) {
      applier.add([{ kind: 'normal', index: applied + 1, term: 1, bytes: new Uint8Array(1) }])
    }
    for (const run of [...timers]) if (timers.delete(run)) run()
  }
  return settled
}

test('a lone entry is settled at the first timer', () => {
  expect(settledCounts([1, 1])).toEqual([1, 2])
})

test('a busy member settles at the limit, and as soon as it is quiet', () => {
  expect(settledCounts([50, 50, 40, 2, 0])).toEqual([100, 142])
})

test('entries that keep arriving are settled twice a second', () => {
  expect(settledCounts(Array(1000 / memberLimits.settleMs).fill(2))).toEqual([50, 100])
})
