/** Tests how many instances a load starts, in a discrete-event simulation of the pool. */

import { describe, expect, test } from 'bun:test'
import { type Demand, Pool, sweepMs } from '../../../src/exec/pool/pool.ts'

interface Load {
  /** When each call arrives. */
  readonly arrivalsMs: readonly number[]
  /** Callers that send their next call after each response, until `untilMs`. */
  readonly callers?: number
  readonly runMs: number
  /** Cores that the function computes on; further calls share them. */
  readonly computesOn?: number
  readonly firstRunMs?: number
  readonly startMs: number
  readonly untilMs: number
  readonly cpus?: number
  readonly memoryMbMax?: number
  readonly demand?: Partial<Demand>
}

interface Call {
  readonly arrivedMs: number
}

interface Outcome {
  readonly starts: number
  readonly done: number
  readonly failed: number
  readonly waitMsMax: number
}

/** An event queue in simulated time; simultaneous events run in the order added. */
class EventQueue {
  /** Sorted so that the next event is last. */
  readonly #events: { atMs: number; run: () => void }[] = []

  add(atMs: number, run: () => void): void {
    let position = this.#events.length
    while (position > 0 && (this.#events[position - 1]?.atMs ?? 0) <= atMs) position -= 1
    this.#events.splice(position, 0, { atMs, run })
  }

  next(): { atMs: number; run: () => void } | undefined {
    return this.#events.pop()
  }
}

function simulate(load: Load): Outcome {
  const cpus = load.cpus ?? 2
  const pool = new Pool<Call>({
    memoryMbMax: load.memoryMbMax ?? 64_000,
    startsMax: 2 * cpus,
    cpus,
    waitingPerFnMax: 5000,
    waitingMax: 20_000,
    waitMs: 60_000,
  })
  const rest = { appId: 'app', memoryMb: 128, concurrency: 1, instancesMin: 0, instancesMax: 1000 }
  pool.define({ key: 'f', ...rest, idleTimeoutMs: 30_000, ...never, ...load.demand }, 0)
  const events = new EventQueue()
  let nowMs = 0
  let running = 0
  const warm = new Set<number>()
  const outcome = { starts: 0, done: 0, failed: 0, waitMsMax: 0 }
  const run = (call: Call, instance: number): void => {
    outcome.waitMsMax = Math.max(outcome.waitMsMax, nowMs - call.arrivedMs)
    running += 1
    const share = load.computesOn === undefined ? 1 : Math.max(1, running / load.computesOn)
    const first = warm.has(instance) ? 0 : (load.firstRunMs ?? 0)
    warm.add(instance)
    const runMs = first + load.runMs * share
    events.add(nowMs + runMs, () => {
      running -= 1
      outcome.done += 1
      pool.release(instance, runMs, 'keep', nowMs)
      follow()
      if (load.callers !== undefined && nowMs < load.untilMs) arrive()
    })
  }
  const follow = (): void => {
    for (const effect of pool.takeEffects()) {
      if (effect.do === 'start') {
        outcome.starts += 1
        events.add(nowMs + load.startMs, () => {
          pool.ready(effect.instance, nowMs)
          follow()
        })
      } else if (effect.do === 'assign') run(effect.call, effect.instance)
      else if (effect.do === 'fail') outcome.failed += 1
    }
  }
  const arrive = (): void => {
    const call = { arrivedMs: nowMs }
    const placement = pool.acquire('f', call, nowMs)
    if (typeof placement === 'number') run(call, placement)
    else if (placement !== 'waiting') outcome.failed += 1
    follow()
  }
  for (const atMs of load.arrivalsMs) events.add(atMs, arrive)
  for (let caller = 0; caller < (load.callers ?? 0); caller += 1) events.add(0, arrive)
  for (let tickMs = sweepMs; ;) {
    const event = events.next()
    if (event === undefined || event.atMs > load.untilMs) break
    for (; tickMs <= event.atMs; tickMs += sweepMs) {
      nowMs = tickMs
      pool.isSaturated = load.computesOn !== undefined && running >= load.computesOn
      pool.tick(nowMs)
      follow()
    }
    nowMs = event.atMs
    event.run()
  }
  return outcome
}

const never = { pauseAfterMs: Number.POSITIVE_INFINITY }
const herd = Array.from({ length: 1000 }, () => 0)
const steady = (perS: number, s: number) =>
  Array.from({ length: perS * s }, (_, n) => (n * 1000) / perS)

describe('a thousand simultaneous first calls', () => {
  for (const cpus of [1, 2, 4, 16]) {
    for (const startMs of [10, 25, 400]) {
      test(`of 1 ms, ${cpus} cores, start ${startMs} ms: one instance per core at most`, () => {
        const load = { arrivalsMs: herd, runMs: 1, firstRunMs: 20, startMs, untilMs: 10_000, cpus }
        const outcome = simulate(load)
        expect(outcome.starts).toBeLessThanOrEqual(cpus)
        expect(outcome).toMatchObject({ done: 1000, failed: 0 })
      })
    }
  }

  test('that sleep 1 s: instances grow until the memory is full', () => {
    const load = { arrivalsMs: herd, runMs: 1000, startMs: 25, untilMs: 60_000 }
    expect(simulate({ ...load, memoryMbMax: 128 * 200 })).toMatchObject({ starts: 200, done: 1000 })
  })

  test('that sleep 1 s: instances grow to instancesMax', () => {
    const load = { arrivalsMs: herd, runMs: 1000, startMs: 25, untilMs: 60_000 }
    const outcome = simulate({ ...load, demand: { instancesMax: 50 } })
    expect(outcome).toMatchObject({ starts: 50, done: 1000 })
  })

  test('with concurrency 16: slots count, not instances', () => {
    const load = { arrivalsMs: herd, runMs: 1000, startMs: 25, untilMs: 60_000 }
    const { starts, done } = simulate({ ...load, demand: { concurrency: 16 } })
    expect(done).toBe(1000)
    expect(starts).toBeLessThanOrEqual(63)
  })
})

describe('sustained load', () => {
  test('64 callers of a hello: one instance per core at most', () => {
    const load = { arrivalsMs: [], callers: 64, runMs: 0.3, firstRunMs: 20, startMs: 25 }
    expect(simulate({ ...load, untilMs: 3000 }).starts).toBeLessThanOrEqual(2)
  })

  test('64 callers that compute for 50 ms on two cores do not get an instance each', () => {
    const load = { arrivalsMs: [], callers: 64, runMs: 50, computesOn: 2, startMs: 25 }
    expect(simulate({ ...load, untilMs: 10_000 }).starts).toBeLessThanOrEqual(4)
  })

  test('1,000 calls a second that sleep 5 ms: instances grow, waits are bounded', () => {
    const load = { arrivalsMs: steady(1000, 10), runMs: 5, startMs: 25, untilMs: 20_000 }
    const { starts, done, failed, waitMsMax } = simulate(load)
    expect({ done, failed }).toEqual({ done: 10_000, failed: 0 })
    expect(starts).toBeGreaterThanOrEqual(5)
    expect(starts).toBeLessThanOrEqual(12)
    expect(waitMsMax).toBeLessThan(3000)
  })

  test('one call at a time needs one instance', () => {
    const load = { arrivalsMs: steady(10, 5), runMs: 20, startMs: 25, untilMs: 10_000 }
    expect(simulate(load)).toMatchObject({ starts: 1, done: 50 })
  })
})
