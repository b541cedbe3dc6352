import { expect, test } from 'bun:test'
import { describeSchedule, describeScheduleWrite } from '../../../src/cli/output/schedule-text.ts'
import { meaningOf } from '../../../src/model/schedules/cron-meaning.ts'

test.each([
  ['0 7 * * 1-5', 'at 07:00, Monday through Friday'],
  ['@Daily', 'at 00:00, every day'],
  ['*/10 * * * * *', 'every 10 seconds'],
  ['0 9 1 * MON', 'at 09:00, on day 1 of the month, and on Monday'],
  ['0 9 1 * +MON', 'at 09:00, on day 1 of the month, only on Monday'],
  ['0 9 * * 5#L', 'at 09:00, on the last Friday of the month'],
  ['0 9 LW JUL *', 'at 09:00, on the last weekday of the month, only in July'],
  ['0 9 * * ? *', 'at 9 minutes past the hour'],
])('%s means %s', async (cron, words) => {
  expect(await meaningOf({ cron, zone: 'UTC' })).toBe(words)
})

test('a schedule is described with its next three starts in its zone', async () => {
  const schedule = { name: 'a', cron: '0 7 * * 6', zone: 'Asia/Tokyo', path: '/jobs' }
  const lines = await describeSchedule('shop/site', { ...schedule, platform: 'cloudflare' }, 0)
  expect(lines).toEqual([
    'schedule a of shop/site: at 07:00, only on Friday (Asia/Tokyo)',
    '  starts next: Fri 1970-01-02 07:00:00, Fri 1970-01-09 07:00:00, Fri 1970-01-16 07:00:00',
    '  sends POST /jobs',
  ])
})

test('a write names what it removes, and a pause that stays', async () => {
  const daily = { cron: '0 9 * * *' }
  const stored = { 'fnd.io/schedule.a': { ...daily, paused: true }, 'fnd.io/schedule.b': daily }
  const write = { stored, sent: { 'fnd.io/schedule.a': daily } }
  expect(await describeScheduleWrite('shop/site', { ...write, isPruned: true })).toEqual([
    expect.stringContaining('schedule a of shop/site: '),
    '  paused; resume it with: fnd schedules resume shop/site a',
    expect.stringContaining('POST /'),
    'schedule b of shop/site is removed, and its waiting calls are cancelled',
  ])
  expect(await describeScheduleWrite('shop/site', write)).toHaveLength(3)
})
