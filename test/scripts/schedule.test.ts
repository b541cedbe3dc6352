import { describe, expect, test } from 'bun:test'
import type { Job, Sharing } from '../../scripts/testing/job.ts'
import {
  batchesOf,
  inStartOrder,
  nextJob,
  slotsFor,
  splitEvenly,
} from '../../scripts/testing/schedule.ts'

function job(sharing: Sharing, seconds = 10, cpuSeconds = seconds / 2): Job {
  const run = () => Promise.reject(new Error('the scheduler only chooses'))
  return { name: `${sharing} ${seconds}`, sharing, expected: { seconds, cpuSeconds }, run }
}

const slots = slotsFor(2)
const several = (count: number, cpuSeconds?: number) =>
  Array.from({ length: count }, () => job('normal', 10, cpuSeconds))

test('jobs that need the machine start first, and then the longest', () => {
  const jobs = [job('normal', 5), job('sensitive', 2), job('normal', 50), job('alone', 1)]
  const names = inStartOrder(jobs).map(({ name }) => name)
  expect(names).toEqual(['alone 1', 'sensitive 2', 'normal 50', 'normal 5'])
})

describe('nextJob', () => {
  const kinds = ['alone', 'sensitive', 'computing', 'normal'] as const

  test.each<[Sharing[], Sharing[]]>([
    [[], [...kinds]],
    [['alone'], []],
    [['sensitive'], ['computing']],
    [['sensitive', 'computing'], []],
    [['computing'], ['sensitive', 'computing', 'normal']],
    [['normal'], ['computing', 'normal']],
  ])('beside %j it starts %j', (running, allowed) => {
    const others = running.map(kind => job(kind))
    expect(kinds.filter(kind => nextJob([job(kind)], others, slots, true))).toEqual(allowed)
  })

  test('an idle core adds slots, up to a limit', () => {
    expect(nextJob(several(1), several(slots.usual), slots, false)).toBeUndefined()
    expect(nextJob(several(1), several(slots.usual), slots, true)).toBeDefined()
    expect(nextJob(several(1), several(slots.whileIdle), slots, true)).toBeUndefined()
  })

  test('jobs that mostly wait count only against the total', () => {
    expect(nextJob(several(1), several(slots.total - 1, 0.1), slots, false)).toBeDefined()
    expect(nextJob(several(1), several(slots.total, 0.1), slots, true)).toBeUndefined()
  })
})

test('batches hold every file once, and a long file stays alone', () => {
  const timeOf = (file: string) => ({ seconds: file === 'b' ? 100 : 60, cpuSeconds: 1 })
  expect(batchesOf([...'edcba'], timeOf)).toEqual([['b'], ['a', 'c', 'd'], ['e']])
})

test('parts are split by time, in which a job that runs alone counts fully', () => {
  const parts = splitEvenly([...several(4), job('alone')], 2)
  expect(parts.map(part => part.length)).toEqual([1, 4])
})
