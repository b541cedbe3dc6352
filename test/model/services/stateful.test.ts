import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { type OrderedFn, serverGraphOf, stopGroupsOf } from '../../../src/model/services/order.ts'
import { hostNameOf, movesWhenNodeIsAway } from '../../../src/model/services/stateful.ts'
import type { StoredFn } from '../../../src/model/volumes/volume-settings.ts'
import { seeded } from '../../seed.ts'

const tcp = { 'fnd.io/tcp': '"1"' }
const volume = { 'fnd.io/volumes': '"data"' }

function fnOf(name: string, annotations = {}, ...references: string[]): OrderedFn {
  return { name, annotations, config: { URLS: references.map(one => `\${tcp:${one}:1}`).join() } }
}

const groupsOf = (...fns: OrderedFn[]) =>
  stopGroupsOf(fns).map(group => group.map(({ name }) => name).join())

test('host names never change, and are valid', () => {
  expect(hostNameOf('db')).toBe('fnd-db')
  expect(hostNameOf('My_Queue.v2', 'worker.1')).toBe('fnd-my-queue-v2-worker-1')
  expect(hostNameOf(`${'a'.repeat(58)}_b`)).toBe(`fnd-${'a'.repeat(58)}`)
})

test('work moves to another node unless a volume binds it to this one', () => {
  const failover = { ...volume, 'fnd.io/volume-failover': 'true' }
  const routeOf = (name: string, annotations: object) =>
    ({ app: { name: 'shop' }, fn: { name, annotations } }) as StoredFn
  const moves = (annotations = {}, isWorker = false, ...others: StoredFn[]) => {
    const route = routeOf('web', annotations)
    return movesWhenNodeIsAway(route, isWorker, [route, ...others])
  }
  const sharing = { 'fnd.io/volume-layout': '{"volume":"db","mounts":[]}' }
  expect([sharing, volume].map(own => moves(own, false, routeOf('db', failover)))).toEqual([
    true,
    false,
  ])
  expect([moves(), moves({ ...tcp, ...volume }), moves(volume, true)]).toEqual([
    false,
    false,
    false,
  ])
  expect([moves(tcp), moves({}, true), moves(failover)]).toEqual([true, true, true])
})

test('clients stop first, then servers that use others', () => {
  const db = fnOf('db', { ...tcp, ...volume })
  expect(groupsOf(db, fnOf('web', volume), fnOf('pool', tcp))).toEqual(['web', 'pool', 'db'])
  expect(groupsOf(fnOf('git', { ...tcp, ...volume }, 'db'), db)).toEqual(['git', 'db'])
})

test("servers that only share the app's config are independent", () => {
  const [db, broker] = ['db', 'broker'].map(name =>
    fnOf(name, { ...tcp, ...volume }, 'db', 'broker'),
  )
  expect(groupsOf(db as OrderedFn, broker as OrderedFn)).toEqual(['db,broker'])
})

test('whatever they refer to, each function stops once, and before its servers', async () => {
  const names = ['a', 'b', 'c', 'd', 'e']
  const kinds = fc.constantFrom({}, tcp, volume, { ...tcp, ...volume })
  const each = names.map(name =>
    fc.tuple(kinds, fc.subarray(names)).map(([kind, others]) => fnOf(name, kind, ...others)),
  )
  await fc.assert(
    fc.property(fc.tuple(...each), fns => {
      const groups = stopGroupsOf(fns)
      const rankOf = (fn: OrderedFn) => groups.findIndex(group => group.includes(fn))
      expect(groups.flat()).toHaveLength(fns.length)
      for (const fn of fns)
        for (const server of serverGraphOf(fns, 'start').get(fn) ?? [])
          expect(rankOf(server)).toBeGreaterThan(rankOf(fn))
    }),
    seeded(100),
  )
})
