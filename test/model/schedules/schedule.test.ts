import { expect, test } from 'bun:test'
import { fnPatch } from '../../../src/api/objects/validate.ts'
import type { Fn } from '../../../src/model/objects.ts'
import { fromAws, nextStarts, type Times } from '../../../src/model/schedules/cron.ts'
import { scheduleError, schedulesOf } from '../../../src/model/schedules/schedule.ts'

const key = 'fnd.io/schedule.a'
const daily = { cron: '@daily' }

/** The first three starts after Thursday, 1 January 2026. */
function startsOf(times: Omit<Times, 'zone'>): string {
  const starts = nextStarts({ ...times, zone: 'UTC' }, Date.UTC(2026, 0, 1, 12), 3)
  return starts.map(atMs => new Date(atMs).toISOString().slice(5, 16)).join(' ')
}

test.each([
  [{ cron: '0 0 30 2 *' }, 'matches no day'],
  [{ cron: '' }, 'invalid cron'],
  [{ cron: '@reboot' }, 'invalid cron'],
  [{ cron: '2030-01-01T07:30:00' }, 'invalid cron'],
  [{ cron: '9:05' }, 'write 9:05 as "5 9 * * *"'],
  [{ cron: '0 9 * June Monday-FRIDAY' }, 'write "0 9 * JUN MON-FRI"'],
  [{ cron: 'rate(5 minutes)' }, 'as "*/5 * * * *"'],
  [{ cron: 'rate(1 day)' }, 'as "0 0 * * *"'],
  [{ cron: '@every 120m' }, 'as "0 */2 * * *"'],
  [{ cron: '@every 30s' }, 'as "*/30 * * * * *"'],
  [{ cron: '@every 7m' }, 'must divide'],
  [{ cron: '@every 1h30m' }, 'must divide'],
  [{ cron: 7 }, 'cron must be'],
  ['@daily', 'must be like'],
  [{ ...daily, tz: 'UTC' }, 'unknown field "tz"'],
  [{ ...daily, method: 'CONNECT' }, 'method must be GET'],
  [{ ...daily, method: 'GET', body: 'a' }, 'GET cannot send'],
  [{ ...daily, path: 'jobs' }, 'path must be'],
  [{ ...daily, path: '/a HTTP/1.1' }, 'path must be'],
  [{ ...daily, path: '/a\n' }, 'path must be'],
  [{ ...daily, headers: ['a'] }, 'headers must be like'],
  [{ ...daily, headers: { 'a: b': 'c' } }, 'cannot have the name'],
  [{ ...daily, headers: { a: 'b\r\nc: d' } }, 'one line'],
  [{ ...daily, headers: { a: 'b'.repeat(9000) } }, 'at most 8192'],
  [{ ...daily, headers: { Fnd_Schedule_Http: '1' } }, 'cannot set Fnd_Schedule_Http'],
  [{ ...daily, headers: { 'Fn-Intent': 'httprequest' } }, 'cannot set'],
  [{ ...daily, headers: { 'Content-Length': '1' } }, 'cannot set'],
  [{ ...daily, headers: { Host: 'a.example' } }, 'needs a path'],
  [{ ...daily, path: '/', headers: { Host: 'a.example/b' } }, 'a host name'],
  [{ ...daily, overlap: 'never' }, 'allow, skip, queue'],
  [{ ...daily, paused: 'yes' }, 'true, false'],
  [{ ...daily, body: 'x'.repeat(65_536) }, 'the limit is 65536'],
  [{ ...daily, platform: 'cloudflare' }, 'five fields'],
  [{ cron: '0 9 * * 0', platform: 'cloudflare' }, 'invalid cron'],
])('invalid schedule %# is refused with its reason', (value, reason) => {
  expect(scheduleError(key, value)).toContain(reason)
})

test.each([
  ['0 9 * * ? *', '0 9 * * *', '01-02T09:00 01-03T09:00 01-04T09:00'],
  ['cron(15 10 1 * ? *)', '15 10 1 * *', '02-01T10:15 03-01T10:15 04-01T10:15'],
  ['0 18 ? * 2-6 *', '0 18 * * MON-FRI', '01-01T18:00 01-02T18:00 01-05T18:00'],
  ['5/20 8 ? * 1 *', '5-59/20 8 * * SUN', '01-04T08:05 01-04T08:25 01-04T08:45'],
  ['0 9 ? * 3#2 *', '0 9 * * TUE#2', '01-13T09:00 02-10T09:00 03-10T09:00'],
  ['0 9 ? * 6L 2026', '0 0 9 * * FRIL 2026', '01-30T09:00 02-27T09:00 03-27T09:00'],
])("AWS's %s is refused in favour of %s", (cron, meant, starts) => {
  expect(scheduleError(key, { cron })).toEndWith(`write "${meant}"`)
  expect(scheduleError(key, { cron: meant })).toBeUndefined()
  expect(startsOf({ cron: meant })).toBe(starts)
})

test.each(['0 9 * * * *', '0 0 9 * * ?', '0 0 9 ? * MON', '0 9 ? * 1', '0 0 9 * * ? 2030'])(
  "%s is not AWS's",
  cron => expect(fromAws(cron)).toBeUndefined(),
)

test.each([
  ['0 9 * * 1', '01-04T09:00 01-11T09:00 01-18T09:00'],
  ['0 9 * * 7,2', '01-03T09:00 01-05T09:00 01-10T09:00'],
  ['0 9 * * 7-2', '01-03T09:00 01-04T09:00 01-05T09:00'],
  ['0 9 * * 1-7', '01-02T09:00 01-03T09:00 01-04T09:00'],
  ['0 9 * * 2/2', '01-02T09:00 01-05T09:00 01-07T09:00'],
  ['0 9 * * mon-fri', '01-02T09:00 01-05T09:00 01-06T09:00'],
  ['10/20 * * * *', '01-01T12:10 01-01T12:30 01-01T12:50'],
])("Cloudflare's %s starts when it would there", (cron, starts) => {
  expect(startsOf({ cron, platform: 'cloudflare' })).toBe(starts)
})

function written(stored: object, value: object): string | undefined {
  const annotations: Fn['annotations'] = { [key]: JSON.stringify(stored) }
  const old = { annotations, memoryMb: 128, timeoutS: 30, idleTimeoutS: 30 } as Fn
  return fnPatch({ annotations: { [key]: value } }, old).annotations?.[key]
}

test("a stored expression of AWS's keeps its times, and can be written back", () => {
  const stored = { cron: '0 9 * * ? *' }
  expect(schedulesOf({ [key]: JSON.stringify(stored) }).map(startsOf)).toEqual([
    '01-01T12:09 01-01T13:09 01-01T14:09',
  ])
  expect(written(stored, stored)).toBe(JSON.stringify(stored))
  expect(() => written(stored, { cron: '0 8 * * ? *' })).toThrow('write "0 8 * * *"')
})

test('a name with a space is refused with the rule for names', () => {
  const old = { annotations: {}, memoryMb: 128, timeoutS: 30, idleTimeoutS: 30 } as Fn
  const annotations = { 'fnd.io/schedule.my job': daily }
  expect(() => fnPatch({ annotations }, old)).toThrow('has an invalid name: use up to 64 letters')
})

test('a pause outlasts a write that does not mention it', () => {
  const paused = { ...daily, paused: true }
  expect(written(paused, { cron: '@hourly' })).toBe('{"cron":"@hourly","paused":true}')
  expect(written(paused, { ...daily, paused: false })).toBe('{"cron":"@daily"}')
})

test('a step may start at a single value', () => {
  expect(startsOf({ cron: '5/20 * * * *' })).toBe('01-01T12:05 01-01T12:25 01-01T12:45')
  expect(startsOf({ cron: '0 0 1,20/3 * * *' })).toBe('01-01T20:00 01-01T23:00 01-02T01:00')
})

test('either of two day fields may match, even if one has a step', () => {
  expect(startsOf({ cron: '0 0 */9 * MON' })).toBe('01-05T00:00 01-10T00:00 01-12T00:00')
})
