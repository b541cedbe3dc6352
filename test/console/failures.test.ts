import { expect, test } from 'bun:test'
import {
  type Failure,
  failuresOfHistory,
  groupFailures,
  versionsText,
} from '../../src/console/lib/failures.ts'
import type { WireHistory } from '../../src/wire/history.ts'

const time = (minute: number) => new Date(minute * 60_000).toISOString()
const groupsOf = (...all: Partial<Failure>[]) =>
  groupFailures(all.map((one, at) => ({ time: time(at), count: 1, ...one })))

test.each([
  ['Error: order 7 has no address', 'Error: order 4812 has no address', 1],
  ['Error: no user 0b9e-abcd-41', 'Error: no user c_77', 1],
  ['Error: a@example.com bounced', 'Error: b@example.org bounced', 1],
  ['Error: HTTP 404', 'Error: HTTP 500', 2],
  ['S3Error: denied', 'Ec2Error: denied', 2],
  ["TypeError: cannot read 'id'", "TypeError: cannot read 'name'", 2],
])('%j and %j are %d groups', (one, other, count) => {
  expect(groupsOf({ exception: one }, { exception: other })).toHaveLength(count)
})

test('failures without an exception are grouped by their exact error and their function', () => {
  const failure = { fn: 'shop/a', error: 'responded 500' }
  const groups = groupsOf(
    failure,
    failure,
    { ...failure, error: 'responded 502' },
    { ...failure, fn: 'shop/b' },
  )
  expect(groups.map(one => one.count)).toEqual([2, 1, 1])
})

test('an error of the history is first seen after a deploy', () => {
  const step = (minute: number, errors: number, exception?: string) => ({
    time: time(minute),
    errors,
    last_error: '500',
    last_error_at: time(minute),
    last_exception: exception,
  })
  const history = {
    items: [step(1, 1), step(2, 0, 'None'), step(4, 5, 'Error: x'), step(6, 7, 'Error: x')],
    deploys: [
      { time: time(5), version: 3 },
      { time: time(3), version: 2 },
    ],
  } as unknown as WireHistory
  expect(groupFailures(failuresOfHistory(history))).toMatchObject([
    { count: 12, first: { time: time(4), versions: [2] }, last: { time: time(6) } },
    { count: 1, first: { error: 'status 500', versions: [] } },
  ])
})

test('an error may have begun with any deploy of its step that precedes it', () => {
  const history = {
    items: [{ time: time(30), errors: 28, last_error: '500', last_error_at: time(45) }],
    deploys: [5, 4, 3, 2].map(version => ({ time: time(version * 10), version })),
  } as unknown as WireHistory
  expect(failuresOfHistory(history).map(one => versionsText(one.versions))).toEqual(['v3 or v4'])
})
