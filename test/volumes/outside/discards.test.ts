import { expect, test } from 'bun:test'
import { systemClock, type TimerClock } from '../../../src/base/time/clock.ts'
import type { PeerEndpoint } from '../../../src/cluster/link/peer-method.ts'
import { usesNamedVolumes } from '../../../src/model/volumes/volume-settings.ts'
import {
  discardNotice,
  searchInTime,
  writtenMethod,
} from '../../../src/volumes/outside/discards.ts'

test('a search that takes too long is reported in time, and hides no other result', async () => {
  let [searchMs, callMs] = [0, 0]
  const clock: TimerClock = {
    ...systemClock,
    after(delayMs, run) {
      searchMs = delayMs
      return systemClock.after(0, run)
    },
  }
  const searches = ['slow', 'known', 'db', 'clean'].map(fnId => ({ fnId }))
  const found = await searchInTime(clock, searches, {
    async findDataFile(fnId) {
      if (fnId === 'db') return { path: 'data/a.db', isDatabase: true }
      return fnId === 'clean' ? undefined : new Promise(() => undefined)
    },
    knownDatabaseOf: fnId => (fnId === 'known' ? 'b.db' : undefined),
  })
  expect(found).toEqual([
    { fnId: 'slow', path: '', isDatabase: false },
    { fnId: 'known', path: 'b.db', isDatabase: true },
    { fnId: 'db', path: 'data/a.db', isDatabase: true },
  ])
  expect(discardNotice('shop/web', [''])).toMatch(/any files .* took too long.*--volume/)
  expect(discardNotice('shop/web', ['', 'data/a.db'])).toEndWith('--volume data')

  const peers: PeerEndpoint['peers'] = {
    states: () => [{ id: 2, isConnected: true }] as never,
    async call(_to, _name, _head, options) {
      callMs = options?.timeoutMs ?? 0
      return { head: {}, body: Buffer.from('[]') }
    },
  }
  await writtenMethod.gather(peers, [{ fnId: 'slow' }])
  expect(callMs).toBeGreaterThan(searchMs)
})

test('a service with named volumes is not told to pass --volume', () => {
  const adviceFor = (annotations: Record<string, string>) =>
    discardNotice('shop/web', ['/data/a.db'], [], usesNamedVolumes(annotations))
  expect(adviceFor({})).toEndWith('deploy with --volume /data')
  expect(adviceFor({ 'fnd.io/keep-image-volumes': 'true' })).toEndWith('a named volume at /data')
  expect(adviceFor({ 'fnd.io/named-volumes': '"a:/a"' })).toEndWith('a named volume at /data')
})
