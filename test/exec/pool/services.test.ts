/** Services are charged by their use, and their last instance is protected. */
import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { Estimates } from '../../../src/exec/pool/estimates.ts'
import type { Demand, Pool } from '../../../src/exec/pool/pool.ts'
import type { Reserved } from '../../../src/exec/pool/room.ts'
import { seeded } from '../../seed.ts'
import { type Call, call, hello, poolOf, takeEffects } from './harness.ts'

function service(key: string, appId = key): Demand {
  return { ...hello, key, fnId: key, appId, memoryMb: 1000, isService: true }
}

function worker(chargeMb: number): Reserved {
  return { appId: 'jobs', quotaMb: 512, chargeMb, isWorker: true }
}

function warm(pool: Pool<Call>, key: string, ...chargesMb: number[]): void {
  pool.prewarm(key, chargesMb.length, 0)
  for (const effect of pool.takeEffects()) {
    if (effect.do !== 'start') continue
    pool.ready(effect.instance, 0)
    pool.charge(effect.instance, chargesMb.shift() ?? 0)
  }
}

test('a worker or an extra instance can take an extra instance, but not the last', () => {
  const pool = poolOf([service('a'), service('b')])
  warm(pool, 'b', 100)
  warm(pool, 'a', 300, 500)
  expect(pool.processRoom().nodeMb).toBe(424)
  expect(pool.reserve(worker(425), 0)).toBe(false)
  expect(pool.reserve(worker(424), 0)).toBe(true)
  pool.prewarm('b', 2, 20_000)
  expect(takeEffects(pool)).toEqual(['stop a 2 evicted'])
  expect(pool.holdingOf('b')).toMatchObject({ needMb: 64, missingMb: 64 })
})

test('only a service that may sleep gives way to a first instance, or times out', () => {
  const pool = poolOf([service('a'), service('b'), hello])
  warm(pool, 'b', 10)
  warm(pool, 'a', 1000)
  pool.keep('a', { keepsOne: true }, 0)
  pool.tick(30_000)
  expect(pool.acquire('hello', call('x'), 30_000)).toBe('busy')
  pool.keep('a', { keepsOne: false }, 30_000)
  pool.acquire('hello', call('y'), 30_000)
  expect(takeEffects(pool)).toEqual(['stop b 1 idle', 'stop a 2 evicted', 'start hello 3'])
})

test('the memory of a service that restarts is kept from workers', () => {
  const pool = poolOf([service('a')])
  warm(pool, 'a', 600)
  pool.expect('a', 600)
  pool.keep('a', { keepsOne: true }, 0)
  pool.gone(1, 1)
  expect(pool.reserve(worker(500), 1)).toBe(false)
})

test('a service gets its room back although the margins exceed the total', () => {
  const pool = poolOf([service('a'), service('b')])
  warm(pool, 'a', 30)
  warm(pool, 'b', 1050)
  for (const key of ['a', 'b']) pool.keep(key, { keepsOne: true }, 0)
  pool.expect('a', 30)
  expect(pool.holdingOf('a')).toMatchObject({ missingMb: 30, keptChargeMb: 30 })
  pool.gone(1, 10_000)
  expect(takeEffects(pool)).toEqual(['start a 3'])
})

/** `a` runs on a full node, and `waiter` has never found room. */
function fullNode(): Pool<Call> {
  const pool = poolOf([service('a'), service('b'), service('waiter')])
  warm(pool, 'a', 70)
  warm(pool, 'b', 950)
  for (const key of ['a', 'b', 'waiter']) pool.keep(key, { keepsOne: true }, 0)
  expect(takeEffects(pool)).toEqual([])
  return pool
}

function changeTo(pool: Pool<Call>, oldKey: string, next: Partial<Demand> & { key: string }): void {
  pool.retire(oldKey, 0)
  pool.define({ ...service('a'), ...next }, 0)
  pool.keep(next.key, { keepsOne: !next.isStopped }, 0)
}

test('a waiting service does not take the room of one that is replaced, or that falls back', () => {
  const pool = fullNode()
  changeTo(pool, 'a', { key: 'a2' })
  expect(takeEffects(pool)).toEqual(['stop a 1 retired', 'start a2 3'])
  pool.tick(60_000)
  pool.failed(3, 'init-failed', undefined, 60_000)
  pool.tick(60_001)
  changeTo(pool, 'a2', { key: 'a' })
  expect(takeEffects(pool)).toEqual(['start a 4'])
})

test('a waiting service does not take the room of one that has crashed', () => {
  const pool = fullNode()
  pool.gone(1, 10)
  for (let nowMs = 50; nowMs <= 2000; nowMs += 50) pool.tick(nowMs)
  expect(takeEffects(pool)).toEqual(['start a 3'])
})

test('a waiting service gets the room of one that is stopped, deleted or keeps failing', () => {
  const [stopped, deleted, failing] = [fullNode(), fullNode(), fullNode()]
  changeTo(stopped, 'a', { key: 'a-stopped', isStopped: true })
  deleted.retire('a', 0)
  for (const pool of [stopped, deleted]) {
    pool.tick(50)
    expect(takeEffects(pool)).toEqual(['stop a 1 retired', 'start waiter 3'])
  }
  changeTo(failing, 'a', { key: 'a2' })
  failing.failed(3, 'init-failed', undefined, 0)
  failing.tick(2000)
  failing.failed(4, 'init-failed', undefined, 2000)
  expect(takeEffects(failing).slice(1)).toEqual(['start a2 3', 'start a2 4', 'start waiter 5'])
})

test('a service that has outgrown the node keeps no room', () => {
  const pool = fullNode()
  pool.expect('b', 1000)
  pool.gone(2, 10_000)
  pool.tick(10_050)
  expect(takeEffects(pool)).toEqual(['start waiter 3'])
})

test('a service is replaced in its own room although the margins exceed the total', () => {
  const pool = poolOf([service('a'), service('b')])
  warm(pool, 'a', 70)
  warm(pool, 'b', 1000)
  changeTo(pool, 'a', { key: 'a2' })
  expect(takeEffects(pool)).toEqual(['stop a 1 retired', 'start a2 3'])
})

test('a visitor waits while workers make way', () => {
  const pool = poolOf([service('a')])
  const large = worker(1000)
  pool.reserve(large, 0)
  expect(pool.acquire('a', call('x'), 0)).toBe('waiting')
  expect(pool.wantedFromWorkersMb()).toBe(40)
  pool.unreserve(large, 1)
  expect(takeEffects(pool)).toEqual(['start a 1'])
})

test("a quota counts limits, and an app's services take turns within it", () => {
  const pool = poolOf([service('a', 'app'), service('b', 'app')], { quotaMbOf: () => 1000 })
  warm(pool, 'a', 10)
  for (const key of ['a', 'b']) pool.keep(key, { keepsOne: true }, 0)
  expect(pool.reserve({ ...worker(1), appId: 'app' }, 0)).toBe(false)
  expect(takeEffects(pool)).toEqual([])
  pool.acquire('b', call('x'), 1)
  expect(takeEffects(pool)).toEqual(['stop a 1 evicted', 'start b 2'])
})

test('the charges always add up, and no always-on service loses its last instance', async () => {
  const step = fc.tuple(
    fc.nat(8),
    fc.constantFrom('a', 'b', 'hello'),
    fc.integer({ min: 1, max: 600 }),
  )
  const property = fc.property(fc.array(step, { maxLength: 200, size: 'max' }), steps => {
    const pool = poolOf([service('a'), service('b'), hello])
    const live = new Map<number, { key: string; mb: number }>()
    const busy: number[] = []
    const workers: Reserved[] = []
    let nowMs = 0
    const apply = () => {
      for (const effect of pool.takeEffects()) {
        if (effect.do === 'assign') busy.push(effect.instance)
        if (effect.do === 'start') {
          live.set(effect.instance, { key: effect.key, mb: pool.needMbOf(effect.key) ?? 0 })
          pool.ready(effect.instance, nowMs)
        }
        if (effect.do !== 'stop') continue
        live.delete(effect.instance)
        expect(['hello', ...live.values().map(({ key }) => key)]).toContain(effect.key)
      }
    }
    for (const key of ['a', 'b']) pool.keep(key, { keepsOne: true }, 0)
    apply()
    const acquire = (key: string) => {
      const slot = pool.acquire(key, call(key), nowMs)
      if (typeof slot === 'number') busy.push(slot)
    }
    const actions: ((key: string, mb: number) => unknown)[] = [
      acquire,
      acquire,
      () => busy.splice(0, 2).map(id => pool.release(id, 500, 'keep', nowMs)),
      () => pool.tick(nowMs),
      () => pool.evictExcess(),
      () => workers.splice(0, 1).map(one => pool.unreserve(one, nowMs)),
      (key, mb) => key === 'hello' || pool.expect(key, mb),
      (_, mb) => {
        const one = worker(mb)
        if (pool.reserve(one, nowMs)) workers.push(one)
      },
      (_, mb) => {
        const [id = 0, one] = [...live][mb % live.size] ?? []
        if (one === undefined || one.key === 'hello') return
        one.mb = mb
        pool.charge(id, mb)
      },
    ]
    for (const [action, key, mb] of steps) {
      nowMs += 400
      actions[action]?.(key, mb)
      while (pool.hasEffects) apply()
      const charges = [...live.values().map(one => one.mb), ...workers.map(one => one.chargeMb)]
      expect(pool.memoryMbFree).toBe(charges.reduce((left, each) => left - each, 1024))
    }
  })
  await fc.assert(property, seeded(300))
})

test('the last instance of a service with state gives way to nothing', () => {
  const db = { ...service('db', 'app'), holdsState: true }
  const full = poolOf([db, hello])
  warm(full, 'db', 1000)
  expect(full.acquire('hello', call('x'), 1)).toBe('busy')
  const atQuota = poolOf([db, service('web', 'app')], { quotaMbOf: () => 1000 })
  warm(atQuota, 'db', 10)
  atQuota.acquire('web', call('x'), 1)
  expect(takeEffects(full)).toEqual([])
  expect(takeEffects(atQuota)).toEqual([expect.stringContaining('fail x quota-reached')])
})

test('a limit above the total keeps only a function from starting', () => {
  const pool = poolOf([
    { ...service('a'), memoryMb: 4096 },
    { ...hello, memoryMb: 4096 },
  ])
  expect(pool.acquire('hello', call('x'), 0)).toBe('too-large')
  expect(pool.acquire('a', call('y'), 0)).toBe('waiting')
  expect(takeEffects(pool)).toEqual(['start a 1'])
})

test('the size of a process that did not fit is believed for longer each time', () => {
  const estimates = new Estimates()
  estimates.recordStart('a', 50)
  estimates.recordMisfit('a', 400, 0, 0)
  expect([estimates.of('a', 29_000), estimates.of('a', 30_000)]).toEqual([400, 50])
  estimates.recordMisfit('a', 400, 0, 40_000)
  expect([estimates.of('a', 99_000), estimates.of('a', 100_000)]).toEqual([400, 50])
})
