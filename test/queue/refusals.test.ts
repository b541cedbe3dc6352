/** A refusal names the calls that have no room, and a command that lists those that take it. */
import { expect, test } from 'bun:test'
import { queueRefusal, Refusals } from '../../src/queue/refusals.ts'
import type { QueueLimit } from '../../src/store/queue/commands.ts'
import { shareOf } from '../../src/store/queue/shares.ts'

const share = shareOf('visitor', 'app')

function warningOf(limit: QueueLimit) {
  const refusals = new Refusals({ clock: { monotonicMs: () => 0 }, nameOf: () => 'shop/hook' })
  refusals.record({ fnId: 'fn', share }, limit)
  return refusals.warnings()[0]
}

test("a full visitors' share is not described as refusing every caller without a token", () => {
  const source = 'no room for calls that visitors choose to queue, or give a delay'
  expect(queueRefusal('share-calls-full', '', share).message).toContain(source)
  expect(warningOf('share-calls-full')?.message).toContain(source)
})

test.each([
  ['share-calls-full', 'see fnd calls --state unfinished,failed;'],
  ['queue-full', 'see fnd calls --state unfinished,failed;'],
  ['function-full', 'see fnd calls shop/hook;'],
] as const)('the hint for %s covers all functions that count toward it', (limit, hint) => {
  expect(warningOf(limit)?.hint).toStartWith(hint)
})
