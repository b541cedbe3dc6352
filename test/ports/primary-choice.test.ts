import { expect, test } from 'bun:test'
import { systemClock } from '../../src/base/time/clock.ts'
import {
  type CheckedMember,
  type CheckResult,
  keepsClients,
  primaryOf,
} from '../../src/ports/primary-choice.ts'
import { PrimaryWatch } from '../../src/ports/primary-watch.ts'
import { until } from '../until.ts'

const member = (result: CheckResult | undefined): CheckedMember => ({ result, passedMs: 0 })

test('the primary is the only member that passes, once all have been checked', () => {
  const first = member('passes')
  expect(primaryOf([member('silent'), first, member('fails')])).toBe(first)
  expect(primaryOf([first, member('passes')])).toBeUndefined()
  expect(primaryOf([first, member(undefined)])).toBeUndefined()
  expect(primaryOf([member('silent'), member('fails')])).toBeUndefined()
})

test('a silent member keeps its clients for a while, unless it has a successor', () => {
  const silent = member('silent')
  expect(keepsClients(silent, [silent, member('fails')], 9000)).toBe(true)
  expect(keepsClients(silent, [silent, member('fails')], 10_000)).toBe(false)
  expect(keepsClients(silent, [silent, member('passes')], 0)).toBe(false)
})

test('the checks end without clients, and the next client gets no old result', async () => {
  let [nowMs, primary, checkedMs] = [0, 'a', 0]
  const asked: string[] = []
  using watch = new PrimaryWatch({
    clock: { ...systemClock, monotonicMs: () => nowMs },
    relay: { tryJoin: async () => false },
    async check(fnId) {
      checkedMs = performance.now()
      return fnId === primary ? 'passes' : 'fails'
    },
    async stateOf({ fnId }) {
      asked.push(fnId)
      return 'ready'
    },
  })
  watch.setMembers(['a', 'b'])
  expect(checkedMs).toBe(0)
  await watch.isOpen(80)
  nowMs = 60_000
  await until(() => performance.now() - checkedMs > 1500, 'the checks have ended')
  primary = 'b'
  await watch.isOpen(80)
  expect(asked).toEqual(['a', 'b'])
})
