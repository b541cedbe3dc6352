import { expect, test } from 'bun:test'
import { emptyReport } from '../../src/model/offsite.ts'
import { nameObject } from '../../src/offsite/bucket/names.ts'
import { afterShare, dueShare, isInShare } from '../../src/offsite/shares.ts'

const hourMs = 3_600_000
const settings = { url: '', endpoint: '', region: '', everyMs: 1, clusterId: '', setMs: 0 }
const points = [{ name: '', createdMs: 0, bytes: 0, addedBytes: 0, isDamaged: false }]
const names = Array.from({ length: 2000 }, (_, at) =>
  nameObject(Bun.SHA256.hash(`${at}`, 'hex').slice(0, 32), 1),
)

/** How often each object is read when the leader looks at these times. */
function countReads(times: number[]) {
  const reads = new Map(names.map(name => [name, 0]))
  let report = { ...emptyReport, points }
  let largest = 0
  for (const nowMs of times) {
    const share = dueShare({ sealed: '', settings, report }, nowMs)
    if (share === undefined) continue
    const chosen = names.filter(name => isInShare(share, name))
    for (const name of chosen) reads.set(name, (reads.get(name) ?? 0) + 1)
    largest = Math.max(largest, chosen.length / names.length)
    report = { ...report, verified: afterShare(share, nowMs) }
  }
  return { counts: new Set(reads.values()), largest }
}

const hours = (count: number, fromMs = 0) =>
  Array.from({ length: count }, (_, at) => fromMs + (at + 1) * hourMs)

test('every object is read once in 30 days, in small shares', () => {
  const { counts, largest } = countReads(hours(2 * 30 * 24))
  expect(counts).toEqual(new Set([2]))
  expect(largest).toBeLessThan(0.02)
})

test('a jump of the clock neither reads everything at once nor ends the verification', () => {
  const { counts, largest } = countReads([4e12, ...hours(30 * 24)])
  expect(counts).toEqual(new Set([1, 2]))
  expect(largest).toBeLessThan(0.05)
})
