import { expect, test } from 'bun:test'
import { systemClock, type TimerClock } from '../../src/base/clock.ts'
import type { PeerEndpoint } from '../../src/cluster/link/peer-method.ts'
import { dataFilesMethod, discardNotice, searchInTime } from '../../src/volumes/discards.ts'

test('a search that takes too long is reported in time, and hides no other result', async () => {
  let [searchMs, callMs] = [0, 0]
  const clock: TimerClock = {
    ...systemClock,
    after(delayMs, run) {
      searchMs = delayMs
      return systemClock.after(0, run)
    },
  }
  const results: Record<string, Record<string, string>> = { db: { db: 'data/a.db' }, clean: {} }
  const found = await searchInTime(
    clock,
    ['slow', 'db', 'clean'],
    async id => results[id] ?? new Promise(() => undefined),
  )
  expect(found).toEqual({ slow: '', db: 'data/a.db' })
  expect(discardNotice('shop/web', [''])).toMatch(/any files .* took too long.*--volume/)
  expect(discardNotice('shop/web', ['', 'data/a.db'])).toEndWith('--volume data')

  const peers: PeerEndpoint['peers'] = {
    states: () => [{ id: 2, isConnected: true }] as never,
    async call(_to, _name, _head, options) {
      callMs = options?.timeoutMs ?? 0
      return { head: {}, body: Buffer.from('{}') }
    },
  }
  await dataFilesMethod.gather(peers, ['slow'])
  expect(callMs).toBeGreaterThan(searchMs)
})
