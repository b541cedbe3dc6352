import { expect, test } from 'bun:test'
import type { OpenDeploy } from '../../../src/model/releases/release.ts'
import { findRecentFailure } from '../../../src/model/releases/rollback.ts'

const minuteMs = 60_000

function failure(minute: number, more: Partial<OpenDeploy> = {}): OpenDeploy {
  const fields = { author: 'ci', number: 0, changed: [], holdsRollback: true }
  return { id: String(minute), atMs: minute * minuteMs, ...fields, ...more }
}

test('a failure holds a rollback back for ten minutes', () => {
  expect(findRecentFailure([failure(0)], 10 * minuteMs - 1)?.hasChanged).toBe(false)
  expect(findRecentFailure([failure(0)], 10 * minuteMs)).toBeUndefined()
})

test('only the changes of recent failures count, and for a function only its own', () => {
  const open = [
    failure(20, { fns: ['web', 'api'] }),
    failure(12, { changed: ['api'], fns: ['api'] }),
  ]
  const hasChanged = (minute: number, fn?: string) =>
    findRecentFailure(open, minute * minuteMs, fn)?.hasChanged
  expect([hasChanged(21), hasChanged(23)]).toEqual([true, false])
  expect(['api', 'web', 'mail'].map(fn => hasChanged(21, fn))).toEqual([true, false, undefined])
})
