/** When a failed run of a schedule raises a warning, after its successors' records have expired. */
import { expect, test } from 'bun:test'
import { type FailuresDeps, scheduleWarnings } from '../../src/queue/schedules/failures.ts'

const hourMs = 3_600_000
const failed = { fnId: 'f', state: 'failed', endedMs: 1000, attempts: [{ error: 'It broke' }] }

async function warns(atMs: number, { fields = {}, doneMs = 0, unfinished = [] as string[] } = {}) {
  const annotations = { 'fnd.io/schedule.a': JSON.stringify({ cron: '@hourly', ...fields }) }
  const rows: Record<string, object> = { failed, done: { state: 'done', endedMs: doneMs } }
  const deps = {
    routes: { all: () => [{ app: { name: 'shop' }, fn: { id: 'f', name: 'web', annotations } }] },
    queue: { call: (id: string) => rows[id], function: () => ({ failed: 1 }) },
    starts: {
      latest: async (...args: unknown[]) => (args[3] ? ['failed'] : ['done', 'failed']),
      unfinished: async () => unfinished,
    },
  }
  return (await scheduleWarnings(deps as unknown as FailuresDeps, atMs)).length > 0
}

test('only a later success ends the warning', async () => {
  expect(await warns(2000, { doneMs: 500 })).toBe(true)
  expect(await warns(2000, { doneMs: 1500 })).toBe(false)
})

test('a later run that has left no record has succeeded', async () => {
  expect(await warns(hourMs + 1000)).toBe(true)
  expect(await warns(2 * hourMs)).toBe(false)
  expect(await warns(2 * hourMs, { unfinished: ['running'] })).toBe(true)
})

test('a paused schedule raises none', async () => {
  expect(await warns(2000, { fields: { paused: true } })).toBe(false)
})
