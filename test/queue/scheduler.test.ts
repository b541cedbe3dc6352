import { expect, test } from 'bun:test'
import pino from 'pino'
import { FndError } from '../../src/base/errors.ts'
import type { Fn } from '../../src/model/objects.ts'
import { Scheduler } from '../../src/queue/schedules/scheduler.ts'

const at = (time: string) => Date.parse(`2026-${time}Z`)

/**
 * Returns the starts, in UTC, of a Berlin schedule that is added at `since` and checked at `ticks`.
 */
async function starts(cron: string, since: string, ticks: readonly number[], refusals = 0) {
  const created: string[] = []
  let requestCount = 0
  const scheduler = new Scheduler(
    async (_fn, _schedule, atMs) => {
      if (requestCount++ < refusals) throw new FndError('queue-full')
      created.push(new Date(atMs).toISOString().slice(5, 16))
    },
    pino({ level: 'silent' }),
  )
  const annotations: Fn['annotations'] = {
    'fnd.io/schedule.a': JSON.stringify({ cron, zone: 'Europe/Berlin' }),
  }
  scheduler.set('f', { annotations, updatedMs: at(since) } as Fn)
  for (const nowMs of ticks) {
    scheduler.tick(nowMs)
    await Bun.sleep(0)
  }
  return created
}

test.each([
  ['30 2 * * *', '03-28T23:01', ['03-29T01:00']],
  ['30 2 * * *', '10-24T23:01', ['10-25T00:30']],
  ['0 * * * *', '10-24T23:01', ['10-25T00:00', '10-25T01:00', '10-25T02:00']],
])(
  '%s after %s handles a clock change, with one leader or changing ones',
  async (cron, since, times) => {
    const ticks = Array.from({ length: 22 }, (_, step) => at(since) + step * 600_000)
    expect(await starts(cron, since, ticks)).toEqual(times)
    const perLeader = await Promise.all(ticks.map(tick => starts(cron, since, [tick])))
    expect([...new Set(perLeader.flat())]).toEqual(times)
  },
)

test('a missed start is run once, within an hour, if the schedule existed', async () => {
  const ticks = [at('01-05T06:57'), at('01-05T06:58')]
  expect(await starts('*/5 * * * *', '01-01T00:00', ticks)).toEqual(['01-05T06:55'])
  expect(await starts('0 7 * * *', '01-01T00:00', ticks)).toEqual(['01-05T06:00'])
  expect(await starts('0 7 * * *', '01-01T00:00', ticks, 1)).toEqual(['01-05T06:00'])
  expect(await starts('0 7 * * *', '01-01T00:00', [at('01-05T07:01')])).toEqual([])
  expect(await starts('0 7 * * *', '01-05T06:10', ticks)).toEqual([])
})

test('a pause starts nothing, and its times are not made up', async () => {
  const created: number[] = []
  const scheduler = new Scheduler(
    async (_fn, _schedule, atMs) => created.push(atMs),
    pino({ level: 'silent' }),
  )
  for (const [time, paused] of [
    ['06:59', undefined],
    ['07:01', true],
    ['07:03', undefined],
  ] as const) {
    const annotations: Fn['annotations'] = {
      'fnd.io/schedule.a': JSON.stringify({ cron: '* * * * *', paused }),
    }
    const updatedMs = at(`01-05T${time}:30`)
    scheduler.set('f', { annotations, updatedMs } as Fn)
    for (const afterMs of [0, 60_000]) {
      scheduler.tick(updatedMs + afterMs)
      await Bun.sleep(0)
    }
  }
  expect(created).toEqual([at('01-05T07:00'), at('01-05T07:04')])
})
