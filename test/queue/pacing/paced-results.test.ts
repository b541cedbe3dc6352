import { expect, test } from 'bun:test'
import { systemClock } from '../../../src/base/time/clock.ts'
import { recordingTogether } from '../../../src/queue/pacing/paced-results.ts'
import type { AttemptEnd } from '../../../src/store/queue/commands.ts'

function endsOf(count: number, answerBytes = 0): AttemptEnd[] {
  const answer = { head: new Uint8Array(), body: new Uint8Array(answerBytes) }
  return Array.from({ length: count }, () => ({ answer, followUps: [] }) as unknown as AttemptEnd)
}

/** The number of results in each log entry, when these reports arrive together. */
async function entriesOf(...reports: AttemptEnd[][]): Promise<number[]> {
  const entries: number[] = []
  const record = recordingTogether(systemClock, async ends => entries.push(ends.length))
  await Promise.all(reports.map(record))
  return entries
}

test('the reports of several nodes share one log entry', async () => {
  expect(await entriesOf(endsOf(3), endsOf(1), endsOf(2))).toEqual([6])
})

test('an entry stays within its limits on results and bytes', async () => {
  expect(await entriesOf(endsOf(200), endsOf(200))).toEqual([256, 144])
  expect(await entriesOf(endsOf(5, 65_536), endsOf(5, 65_536))).toEqual([8, 2])
})

test('an entry that fails rejects each of its reports, and the next one is sent', async () => {
  const failure = new Error('no leader')
  const outcomes = [() => Promise.reject(failure), async () => {}]
  const record = recordingTogether(systemClock, async () => outcomes.shift()?.())
  const rejected = { status: 'rejected', reason: failure } as const
  expect(await Promise.allSettled([record(endsOf(9)), record(endsOf(1))])).toEqual([
    rejected,
    rejected,
  ])
  await record(endsOf(1))
  expect(outcomes).toEqual([])
})
