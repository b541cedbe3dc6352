/** Overlap policies, against the queue's real state machine. */
import { expect, test } from 'bun:test'
import pino from 'pino'
import type { Fn } from '../../src/model/objects.ts'
import type { Schedule } from '../../src/model/schedules/schedule.ts'
import { digest, encodeHead } from '../../src/queue/envelope.ts'
import type { Accepted, Submission } from '../../src/queue/intake.ts'
import { ScheduledStarts } from '../../src/queue/schedules/scheduled-starts.ts'
import { memoryQueue } from './memory-queue.ts'

const fn = { id: 'f', name: 'job', annotations: {} } as Fn

function open(overlap?: Schedule['overlap']) {
  const queue = memoryQueue()
  const submit = async ({ lines, options: { orderKey }, instructions }: Submission) => {
    const request = { head: encodeHead(lines, instructions), body: new Uint8Array() }
    queue.keep(1, { fnId: fn.id, orderKey: orderKey ? digest(orderKey) : '', request })
    return {} as Accepted
  }
  const finish = (...ids: readonly string[]) =>
    queue.apply({ type: 'cancel', atMs: 0, keepMs: 1000, ids })
  const starts = new ScheduledStarts({
    originOf: () => undefined,
    queue,
    intake: { submit, submitAudited: submit },
    calls: { cancelUnstarted: async () => 0 },
    linearize: async () => undefined,
    fnOf: () => fn,
    log: pino({ level: 'silent' }),
  })
  const schedule = { name: 'a', cron: '* * * * * *', zone: 'UTC', overlap }
  const startable = () => queue.due(fn.id, 0, 10).map(({ id }) => id)
  return { starts, schedule, finish, startable }
}

test.each([
  [undefined, 'c1,c2,c3', 'c2,c3,c4', 'c2,c3,c4'],
  ['skip', 'c1', 'c2', 'c2'],
  ['queue', 'c1,c2', 'c2,c3', 'c2'],
] as const)('with overlap %s, three starts queue %s', async (overlap, first, later, running) => {
  const { starts, schedule, finish, startable } = open(overlap)
  for (const atMs of [1000, 2000, 3000]) await starts.start(fn, schedule, atMs)
  expect(String(await starts.unfinished(fn.id, 'a'))).toBe(first)
  finish('c1')
  await starts.start(fn, schedule, 4000)
  expect(String(await starts.unfinished(fn.id, 'a'))).toBe(later)
  expect(String(startable())).toBe(running)
})

test("a manual run waits its turn, and is not among the clock's starts", async () => {
  const { starts, schedule, startable } = open('skip')
  await starts.start(fn, schedule, 1000)
  await starts.startNow(fn, schedule)
  await starts.start(fn, { ...schedule, name: 'ab', path: '/' }, 1000)
  expect(startable()).toEqual(['c1', 'c3'])
  expect(await starts.unfinished(fn.id, 'a')).toEqual(['c1'])
  expect(await starts.unfinished(fn.id, 'ab')).toEqual(['c3'])
})
