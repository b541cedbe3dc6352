import { expect, test } from 'bun:test'
import { FndError } from '../../src/errors.ts'
import type { CallAsker } from '../../src/exec/active-call.ts'
import { PlacedCall, type Placer } from '../../src/lb/placed-call.ts'
import type { FnRoute } from '../../src/store/state/state.ts'

test.each([
  ['busy', [2, 3]],
  ['call-moved', [2, 3, 2, 3]],
] as const)('refused with %s, then overloaded: it has asked %j', async (first, all) => {
  const asked: number[] = []
  const placer = {
    ...{ selfId: 1, waitMs: 1000, nowMs: () => 0, refused() {}, settled() {}, over() {} },
    decide({ tried }: PlacedCall) {
      const to = [2, 3].find(node => !tried.includes(node))
      return to && { to, why: 'home' }
    },
    send(call: PlacedCall, to: number) {
      const code = asked.push(to) === 1 ? first : 'busy'
      queueMicrotask(() => call.ended(new FndError(code), false))
      return {}
    },
  } as unknown as Placer
  const { promise, resolve } = Promise.withResolvers<FndError>()
  const asker = { failed: (_call, error) => resolve(error) } as CallAsker
  new PlacedCall(placer, 'c', {} as FnRoute, asker).place()
  expect((await promise).code).toBe('busy')
  expect(asked).toEqual([...all])
})
