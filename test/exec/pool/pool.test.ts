import { describe, expect, test } from 'bun:test'
import { AssertionError } from '../../../src/base/errors.ts'
import type { Demand, Pool, PoolLimits } from '../../../src/exec/pool/pool.ts'
import { type Call, call, hello, observe, poolOf, takeEffects } from './harness.ts'

test('the first call starts an instance, and the next reuses it at once', () => {
  const pool = poolOf([hello])
  expect(pool.acquire('hello', call('a'), 0)).toBe('waiting')
  expect(takeEffects(pool)).toEqual(['start hello 1'])
  pool.ready(1, 25)
  expect(takeEffects(pool)).toEqual(['assign a 1'])
  pool.release(1, 1, 'keep', 26)
  expect(pool.acquire('hello', call('b'), 27)).toBe(1)
  expect(takeEffects(pool)).toEqual([])
})

describe('slot assignment', () => {
  /** Returns a pool with `count` ready, idle instances; instance 1 has been idle longest. */
  function warmPool(demand: Demand, count: number, changes: Partial<PoolLimits> = {}): Pool<Call> {
    const min = { ...demand, instancesMin: count }
    const pool = poolOf([min], { startsMax: 64, memoryMbMax: 100_000, ...changes })
    for (let id = 1; id <= count; id += 1) pool.ready(id, id)
    pool.takeEffects()
    return pool
  }

  test('with concurrency 1, the most recently used instance is preferred', () => {
    const pool = warmPool(hello, 3)
    const take = () => pool.acquire('hello', call('x'), 10)
    expect([take(), take(), take()]).toEqual([3, 2, 1])
    for (const id of [2, 3, 1]) pool.release(id, 1, 'keep', 11)
    expect([take(), take()]).toEqual([1, 3])
  })

  test('concurrent calls are packed, and overflow goes to an idle instance', () => {
    const pool = warmPool({ ...hello, concurrency: 3 }, 3)
    const take = () => pool.acquire('hello', call('x'), 10)
    expect([take(), take(), take(), take(), take()]).toEqual([3, 3, 3, 2, 2])
    // With two busy instances where one would do, the more loaded takes the call.
    pool.release(3, 1, 'keep', 11)
    pool.release(3, 1, 'keep', 11)
    expect([take(), take(), take()]).toEqual([2, 3, 3])
  })

  test('calls that fill cores are spread, to the least loaded instance', () => {
    const pool = warmPool({ ...hello, concurrency: 5 }, 3)
    const take = () => pool.acquire('hello', call('x'), 10)
    expect([take(), take()]).toEqual([3, 3])
    expect(pool.toMeasure()).toEqual([1, 2, 3])
    for (let sample = 0; sample <= 3; sample += 1) observe(pool, sample * 200, [0, 0, sample * 180])
    expect(takeEffects(pool)).toEqual([])
    expect([take(), take(), take(), take(), take()]).toEqual([2, 2, 2, 3, 3])
    // Together they fill half a core, so one instance is enough.
    for (let sample = 4; sample <= 7; sample += 1) observe(pool, sample * 200, [0, sample * 50, 0])
    expect([take(), take()]).toEqual([3, 2])
  })

  test('waiting calls get slots in order of arrival', () => {
    const pool = poolOf([{ ...hello, concurrency: 2, instancesMax: 1 }])
    for (const name of ['a', 'b', 'c', 'd']) pool.acquire('hello', call(name), 0)
    pool.ready(1, 25)
    expect(takeEffects(pool)).toEqual(['start hello 1', 'assign a 1', 'assign b 1'])
    pool.release(1, 5, 'keep', 30)
    expect(takeEffects(pool)).toEqual(['assign c 1'])
  })

  test('a slot is released only once', () => {
    const pool = warmPool(hello, 1)
    pool.acquire('hello', call('a'), 1)
    pool.release(1, 1, 'keep', 2)
    expect(() => pool.release(1, 1, 'keep', 3)).toThrow(AssertionError)
  })

  test('an empty list of effects is always the same frozen array', () => {
    const pool = warmPool(hello, 1)
    expect(pool.takeEffects()).toBe(pool.takeEffects())
    expect(Object.isFrozen(pool.takeEffects())).toBe(true)
  })
})

describe('a second instance for a CPU-bound function', () => {
  /** Instance 1 with running calls, none of which waits. */
  function busyPool(calls: number, changes: Partial<Demand> = {}): Pool<Call> {
    const pool = poolOf([{ ...hello, concurrency: 100, ...changes }])
    pool.acquire('hello', call('first'), 0)
    pool.ready(1, 0)
    for (let count = 1; count < calls; count += 1) pool.acquire('hello', call('x'), 0)
    pool.takeEffects()
    return pool
  }
  function sample(pool: Pool<Call>, share: number, times = 4): string[] {
    for (let n = 0; n < times; n += 1) observe(pool, n * 200, [n * 200 * share])
    return takeEffects(pool)
  }

  test('is started once, after three samples', () => {
    const pool = busyPool(20)
    expect(sample(pool, 0.95, 3)).toEqual([])
    observe(pool, 600, [570])
    expect(takeEffects(pool)).toEqual(['start hello 2'])
    observe(pool, 800, [760])
    expect(takeEffects(pool)).toEqual([])
  })

  test('is not started if the first has spare time or a single caller', () => {
    expect(sample(busyPool(20), 0.5, 20)).toEqual([])
    const single = busyPool(1)
    expect(single.toMeasure()).toEqual([])
    expect(sample(single, 1, 20)).toEqual([])
  })

  test('is not started when saturated, at instancesMax, or once retired', () => {
    const saturated = busyPool(20)
    saturated.isSaturated = true
    expect(sample(saturated, 1)).toEqual([])
    expect(sample(busyPool(20, { instancesMax: 1 }), 1)).toEqual([])
    const retired = busyPool(20)
    retired.retire('hello', 0)
    expect(sample(retired, 1)).toEqual([])
  })

  test('is started if CPU time cannot be read', () => {
    const pool = busyPool(20)
    observe(pool, 0, [undefined])
    expect(takeEffects(pool)).toEqual(['start hello 2'])
  })

  test('functions with concurrency 1 are not measured', () => {
    const pool = poolOf([hello])
    for (const name of ['a', 'b']) pool.acquire('hello', call(name), 0)
    for (const id of [1, 2]) pool.ready(id, 0)
    expect(pool.toMeasure()).toEqual([])
  })

  test('with very many functions, each is measured in turn', () => {
    const keys = Array.from({ length: 80 }, (_, n) => `f${n}`)
    const pool = poolOf(
      keys.map(key => ({ ...hello, key, concurrency: 9, memoryMb: 1 })),
      { startsMax: 100 },
    )
    for (const key of [...keys, ...keys]) pool.acquire(key, call(key), 0)
    for (let id = 1; id <= 80; id += 1) pool.ready(id, 0)
    const samples = [pool.toMeasure(), pool.toMeasure(), pool.toMeasure()]
    expect(Math.max(...samples.map(ids => ids.length))).toBeLessThan(40)
    expect(new Set(samples.flat()).size).toBe(80)
  })
})

describe('refusals', () => {
  test('a function that needs more memory than the node has is refused', () => {
    const pool = poolOf([{ ...hello, memoryMb: 1025 }])
    expect(pool.acquire('hello', call('a'), 0)).toBe('too-large')
  })

  test('calls beyond the queue limit of a function or the node are refused', () => {
    const other = { ...hello, key: 'other' }
    const pool = poolOf([hello, other], { waitingPerFnMax: 2, waitingMax: 3 })
    const placed = ['hello', 'hello', 'hello', 'other', 'other'].map(key =>
      pool.acquire(key, call(key), 0),
    )
    expect(placed).toEqual(['waiting', 'waiting', 'busy', 'waiting', 'busy'])
  })

  test('a call is refused if there is no instance and no room for one', () => {
    const pool = poolOf([hello, { ...hello, key: 'other' }], { memoryMbMax: 200 })
    pool.acquire('hello', call('a'), 0)
    expect(pool.acquire('other', call('b'), 0)).toBe('busy')
    // A function that has an instance waits for it.
    expect(pool.acquire('hello', call('c'), 0)).toBe('waiting')
  })

  test('a call that waits too long is refused', () => {
    const pool = poolOf([hello], { waitMs: 1000 })
    pool.acquire('hello', call('a'), 0)
    pool.tick(999)
    expect(takeEffects(pool)).toEqual(['start hello 1'])
    pool.tick(1000)
    expect(takeEffects(pool)).toEqual(['fail a busy'])
    pool.ready(1, 1001)
    expect(takeEffects(pool)).toEqual([])
  })

  test('a cancelled call is not served', () => {
    const pool = poolOf([{ ...hello, instancesMax: 1 }])
    const [a, b] = [call('a'), call('b')]
    pool.acquire('hello', a, 0)
    pool.acquire('hello', b, 0)
    expect(pool.cancel(a, 1)).toBe(true)
    pool.ready(1, 25)
    expect(takeEffects(pool)).toEqual(['start hello 1', 'assign b 1'])
    expect(pool.cancel(b, 26)).toBe(false)
  })
})

describe('memory', () => {
  const small = { ...hello, key: 'small', memoryMb: 50 }
  const large = { ...hello, key: 'large', memoryMb: 100 }
  const huge = { ...hello, key: 'huge', memoryMb: 200 }

  /** Instances 1 (small), 2 (large), 3 (small), idle since 1, 2 and 3; 200 MB in total. */
  function full(): Pool<Call> {
    const pool = poolOf([small, large, huge], { memoryMbMax: 200 })
    const order = ['small', 'large', 'small']
    for (const key of order) pool.acquire(key, call(key), 0)
    for (const id of [1, 2, 3]) pool.ready(id, 0)
    for (const id of [1, 2, 3]) pool.release(id, 1, 'keep', id)
    pool.takeEffects()
    return pool
  }

  test('the least recently used are evicted, and only as many as needed', () => {
    const pool = full()
    pool.define({ ...hello, key: 'new', memoryMb: 100 }, 4)
    pool.acquire('new', call('a'), 4)
    // Evicting 1 is not enough, and evicting 2 is, so 1 is kept.
    expect(takeEffects(pool)).toEqual(['stop large 2 evicted', 'start new 4'])
  })

  test('eviction is all or nothing, and never stops busy instances', () => {
    const pool = full()
    pool.acquire('large', call('a'), 4)
    expect(pool.acquire('huge', call('b'), 5)).toBe('busy')
    expect(takeEffects(pool)).toEqual([])
    pool.release(2, 1, 'keep', 6)
    expect(pool.acquire('huge', call('c'), 7)).toBe('waiting')
    expect(takeEffects(pool).length).toBe(4)
  })

  test('instancesMin is kept', () => {
    const kept = { ...large, key: 'kept', instancesMin: 1 }
    const pool = poolOf([kept, huge], { memoryMbMax: 200 })
    pool.ready(1, 0)
    expect(pool.acquire('huge', call('a'), 1)).toBe('busy')
  })

  test('a waiting function takes the memory that another frees, at once', () => {
    const pool = poolOf([large, small], { memoryMbMax: 150 })
    pool.acquire('small', call('a'), 0)
    pool.acquire('large', call('b'), 0)
    pool.ready(1, 10)
    pool.ready(2, 10)
    pool.acquire('small', call('c'), 10)
    pool.tick(400) // `a` runs for long, so a second instance is wanted, but there is no room.
    expect(takeEffects(pool)).toEqual([
      'start small 1',
      'start large 2',
      'assign a 1',
      'assign b 2',
    ])
    pool.release(2, 390, 'keep', 401)
    expect(takeEffects(pool)).toEqual(['stop large 2 evicted', 'start small 3'])
  })

  test('functions without any instance come first, the longest waiting first', () => {
    const keys = ['a', 'b', 'c']
    const pool = poolOf(
      keys.map(key => ({ ...hello, key })),
      { startsMax: 1 },
    )
    pool.acquire('a', call('a1'), 0)
    pool.acquire('a', call('a2'), 1)
    pool.acquire('c', call('c1'), 2)
    pool.acquire('b', call('b1'), 3)
    pool.ready(1, 25)
    pool.ready(2, 50)
    pool.ready(3, 75)
    expect(takeEffects(pool)).toEqual([
      ...['start a 1', 'assign a1 1', 'start c 2', 'assign c1 2'],
      ...['start b 3', 'assign b1 3', 'start a 4'],
    ])
  })
})

describe('failed starts', () => {
  test('fail all waiting calls if there is no instance, and delay new starts', () => {
    const pool = poolOf([hello])
    pool.acquire('hello', call('a'), 0)
    pool.acquire('hello', call('b'), 0)
    pool.failed(1, 'init-failed', 'exit 1', 10)
    expect(takeEffects(pool)).toEqual(['start hello 1', 'start hello 2'])
    pool.failed(2, 'init-failed', 'exit 1', 11)
    const lost = (name: string) => `fail ${name} init-failed: exit 1`
    expect(takeEffects(pool)).toEqual([lost('a'), lost('b')])
    pool.acquire('hello', call('c'), 109)
    expect(takeEffects(pool)).toEqual([lost('c')])
    pool.acquire('hello', call('d'), 110)
    expect(takeEffects(pool)).toEqual(['start hello 3'])
  })

  test('the backoff doubles from 100 ms to 5 s, and a success resets it', () => {
    const pool = poolOf([hello])
    let nowMs = 0
    for (const pauseMs of [100, 200, 400, 800, 1600, 3200, 5000, 5000]) {
      pool.acquire('hello', call('a'), nowMs)
      const [start] = pool.takeEffects()
      if (start?.do !== 'start') throw new Error(`no start at ${nowMs}`)
      pool.failed(start.instance, 'init-timeout', undefined, nowMs)
      pool.takeEffects()
      pool.acquire('hello', call('b'), nowMs + pauseMs - 1)
      expect(takeEffects(pool)).toEqual(['fail b init-timeout'])
      nowMs += pauseMs
    }
    pool.acquire('hello', call('c'), nowMs)
    pool.ready(9, nowMs)
    pool.gone(9, nowMs)
    pool.takeEffects()
    expect(pool.acquire('hello', call('d'), nowMs)).toBe('waiting')
    expect(takeEffects(pool)).toEqual(['start hello 10'])
  })

  test('waiting calls stay while another instance can serve them', () => {
    const pool = poolOf([hello])
    pool.acquire('hello', call('a'), 0)
    pool.acquire('hello', call('b'), 0)
    pool.failed(1, 'init-failed', undefined, 10)
    pool.ready(2, 20)
    pool.release(2, 1, 'keep', 21)
    // The success reset the backoff, so `b` got its own start; the warm instance was faster.
    expect(takeEffects(pool).slice(2)).toEqual(['assign a 2', 'start hello 3', 'assign b 2'])
  })
})

describe('stopping instances', () => {
  test('an unfit one takes no more calls, stops after its last, and is replaced', () => {
    const pool = poolOf([{ ...hello, concurrency: 2, instancesMax: 2 }])
    pool.acquire('hello', call('a'), 0)
    pool.acquire('hello', call('b'), 0)
    pool.ready(1, 25)
    pool.acquire('hello', call('c'), 26)
    pool.takeEffects()
    pool.release(1, 30, 'unfit', 55)
    pool.release(1, 30, 'keep', 56)
    expect(takeEffects(pool)).toEqual(['start hello 2', 'stop hello 1 unfit'])
    pool.ready(2, 80)
    expect(takeEffects(pool)).toEqual(['assign c 2'])
  })

  test('after an exit waiting calls get another, and late reports are ignored', () => {
    const pool = poolOf([{ ...hello, instancesMax: 1 }])
    pool.acquire('hello', call('a'), 0)
    pool.acquire('hello', call('b'), 0)
    pool.ready(1, 25)
    pool.gone(1, 26)
    pool.release(1, 1, 'unfit', 27)
    pool.gone(1, 28)
    expect(takeEffects(pool)).toEqual(['start hello 1', 'assign a 1', 'start hello 2'])
  })

  test('the idle timeout stops the longest idle first, down to instancesMin', () => {
    const pool = poolOf([{ ...hello, instancesMin: 1 }])
    pool.ready(1, 0)
    pool.acquire('hello', call('a'), 0)
    pool.acquire('hello', call('b'), 0)
    pool.ready(2, 100)
    pool.release(1, 1, 'keep', 200)
    pool.release(2, 1, 'keep', 300)
    pool.takeEffects()
    pool.tick(30_199)
    expect(takeEffects(pool)).toEqual([])
    pool.tick(30_200)
    expect(takeEffects(pool)).toEqual(['stop hello 1 idle'])
    pool.tick(100_000)
    expect(takeEffects(pool)).toEqual([])
  })

  test('instancesMin is restored with a backoff that grows while they exit early', () => {
    const pool = poolOf([{ ...hello, instancesMin: 1 }])
    pool.ready(1, 0)
    pool.gone(1, 10)
    expect(takeEffects(pool)).toEqual(['start hello 1'])
    pool.tick(109)
    expect(takeEffects(pool)).toEqual([])
    pool.tick(110)
    pool.ready(2, 120)
    pool.gone(2, 121)
    expect(takeEffects(pool)).toEqual(['start hello 2'])
    pool.tick(320)
    expect(takeEffects(pool)).toEqual([])
    pool.tick(321)
    pool.ready(3, 330)
    pool.gone(3, 10_000)
    expect(takeEffects(pool)).toEqual(['start hello 3', 'start hello 4'])
  })

  test('retiring stops idle ones now, busy ones later, and serves waiting calls', () => {
    const pool = poolOf([{ ...hello, instancesMax: 2 }])
    for (const name of ['a', 'b', 'c']) pool.acquire('hello', call(name), 0)
    pool.ready(1, 25)
    pool.ready(2, 25)
    pool.takeEffects()
    pool.retire('hello', 30)
    pool.release(1, 10, 'keep', 35)
    pool.release(2, 10, 'unfit', 36)
    expect(takeEffects(pool)).toEqual(['assign c 1', 'stop hello 2 unfit'])
    pool.release(1, 10, 'keep', 40)
    expect(takeEffects(pool)).toEqual(['stop hello 1 retired'])
    expect(pool.has('hello')).toBe(false)
  })

  test('retiring with waiting calls and no instance starts one more', () => {
    const pool = poolOf([{ ...hello, instancesMax: 1 }])
    pool.acquire('hello', call('a'), 0)
    pool.acquire('hello', call('b'), 0)
    pool.ready(1, 25)
    pool.retire('hello', 26)
    pool.gone(1, 27)
    pool.ready(2, 50)
    pool.release(2, 1, 'keep', 51)
    expect(takeEffects(pool).slice(2)).toEqual([
      'start hello 2',
      'assign b 2',
      'stop hello 2 retired',
    ])
    expect(pool.has('hello')).toBe(false)
  })

  test('draining refuses new calls, stops idle ones, and ignores instancesMin', () => {
    const pool = poolOf([{ ...hello, instancesMin: 2 }])
    pool.ready(1, 0)
    pool.ready(2, 0)
    const id = pool.acquire('hello', call('a'), 0)
    expect(id).toBe(2)
    pool.takeEffects()
    pool.drain(1)
    expect(takeEffects(pool)).toEqual(['stop hello 1 draining'])
    expect(pool.acquire('hello', call('b'), 2)).toBe('busy')
    pool.release(2, 1, 'keep', 3)
    pool.tick(4)
    expect(takeEffects(pool)).toEqual(['stop hello 2 draining'])
  })
})
