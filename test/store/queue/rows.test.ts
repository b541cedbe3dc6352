import { expect, test } from 'bun:test'
import { ByteWriter } from '../../../src/store/queue/bytes.ts'
import { type CallRow, calls } from '../../../src/store/queue/rows.ts'

test('a stored call keeps the exceptions of those attempts that have one', () => {
  const attempt = { startedMs: 1, endedMs: 2, nodeId: 3, status: 0, error: 'function failed' }
  const row: CallRow = {
    fnId: 'f',
    state: 'failed',
    seq: 1,
    keptMs: 1,
    dueMs: 0,
    orderKey: '',
    attempt: 3,
    attemptsBefore: 0,
    endedMs: 2,
    untilMs: 9,
    bytes: 0,
    attempts: [attempt, { ...attempt, exception: 'Error: €' }, attempt],
  }
  const writer = new ByteWriter()
  calls.encode(row, writer)
  expect(calls.decode(writer.take())).toEqual(row)
})
