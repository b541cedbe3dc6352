/** What the pool starts while all instances of a service fail their health check. */
import { expect, test } from 'bun:test'
import type { Demand, Pool } from '../../../src/exec/pool/pool.ts'
import { type Call, call, hello, poolOf, takeEffects } from './harness.ts'

function failingPool(fields: Partial<Demand> = {}): Pool<Call> {
  const pool = poolOf([{ ...hello, isService: true, instancesMax: 1, ...fields }])
  pool.keep('hello', { keepsOne: true }, 0)
  pool.ready(1, 0)
  pool.takeEffects()
  pool.setFailing(1, true, 0)
  return pool
}

test('one spare starts at a time, after growing pauses, while calls are served', () => {
  const pool = failingPool()
  const startsS: number[] = []
  for (let nowMs = 0; nowMs < 200_000; nowMs += 1000) {
    pool.tick(nowMs)
    for (const effect of pool.takeEffects()) {
      if (effect.do !== 'start') continue
      startsS.push(nowMs / 1000)
      pool.failed(effect.instance, 'init-failed', undefined, nowMs)
    }
  }
  expect(startsS).toEqual([0, 5, 15, 35, 75, 135, 195])
  expect(pool.acquire('hello', call('a'), 200_000)).toBe(1)
})

test('the spare stops when the instance passes again, or when it fails as well', () => {
  const recovered = failingPool()
  recovered.setFailing(1, false, 1)
  expect(takeEffects(recovered)).toEqual(['start hello 2', 'stop hello 2 retired'])
  const flapping = failingPool()
  flapping.ready(2, 1)
  flapping.setFailing(2, true, 2)
  expect(takeEffects(flapping)).toEqual(['start hello 2', 'stop hello 2 retired'])
})

test.each([{ volume: {} }, { service: { updateOrder: 'stop-first' } }])(
  '%j gets no spare',
  fields => {
    expect(takeEffects(failingPool(fields))).toEqual([])
  },
)
