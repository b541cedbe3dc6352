/** Tests limits that change while instances run, and the choice of stops to cut short. */
import { expect, test } from 'bun:test'
import { chooseToHurry } from '../../../src/exec/pool/eviction.ts'
import { call, hello, poolOf, takeEffects } from './harness.ts'

/** Three ready instances; `busy` calls run on the newest ones. */
function poolWithThree(busy: number) {
  const pool = poolOf([{ ...hello, instancesMin: 3 }])
  for (const id of [1, 2, 3]) pool.ready(id, 0, true)
  pool.define(hello, 0)
  for (let count = 0; count < busy; count++) pool.acquire('hello', call('running'), 0)
  takeEffects(pool)
  return pool
}

test('a higher maximum starts an instance for a waiting call, and stops none', () => {
  const pool = poolOf([{ ...hello, instancesMax: 1 }])
  for (const name of ['a', 'b']) pool.acquire('hello', call(name), 0)
  pool.ready(1, 10)
  pool.tick(5000)
  expect(takeEffects(pool)).toEqual(['start hello 1', 'assign a 1'])
  pool.define({ ...hello, instancesMax: 2 }, 5000)
  expect(takeEffects(pool)).toEqual(['start hello 2'])
})

test('a lower maximum stops idle instances at once, and busy ones after their calls', () => {
  const pool = poolWithThree(2)
  pool.define({ ...hello, instancesMax: 1 }, 1)
  expect(takeEffects(pool)).toEqual(['stop hello 1 retired'])
  expect([pool.isSurplus(2), pool.isSurplus(3)]).toEqual([false, true])
  for (const id of [2, 3]) pool.release(id, 1, 'keep', 2)
  expect(takeEffects(pool)).toEqual(['stop hello 3 retired'])
  expect(pool.acquire('hello', call('next'), 3)).toBe(2)
})

test('a higher minimum starts the missing instances', () => {
  const pool = poolWithThree(0)
  pool.define({ ...hello, instancesMin: 4 }, 1)
  expect(takeEffects(pool)).toEqual(['start hello 4'])
})

test.each([
  [{ idleTimeoutMs: 1000 }, ['stop hello 1 idle']],
  [{ pauseAfterMs: 1000 }, ['pause hello 1']],
])('%j applies to an instance that is already idle', (change, effects) => {
  const pool = poolWithThree(2)
  pool.tick(100)
  pool.define({ ...hello, ...change }, 200)
  pool.tick(999)
  expect(takeEffects(pool)).toEqual([])
  pool.tick(1000)
  expect(takeEffects(pool)).toEqual(effects)
})

test.each([
  [400, []],
  [399, ['hurried']],
  [200, ['hurried', 'old']],
  [0, ['hurried', 'old', 'new', 'working']],
])('with %d MB for stopping instances, %j must make way', (roomMb, names) => {
  const stopping = ['working', 'old', 'hurried', 'new'].map(name => ({
    name,
    isHurried: name === 'hurried',
    hasBackgroundWork: name === 'working',
    usedMb: () => 100,
  }))
  expect(chooseToHurry(stopping, roomMb).map(({ name }) => name)).toEqual(names)
})
