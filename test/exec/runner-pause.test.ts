/** Tests pausing on real processes, with SIGSTOP and SIGCONT in place of a container's freezer. */

import { afterAll, describe, expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { FndError } from '../../src/base/errors.ts'
import type { Driver, FnSpec, Instance, StartSpec } from '../../src/exec/driver.ts'
import type { FnResponse } from '../../src/http/client/exchange.ts'
import { specOf } from '../contract/driver.ts'
import { until } from '../until.ts'
import { runnerOf } from './plain-runner.ts'
import { TestDataDir } from './process/process-driver.ts'
import { starterOf } from './start/plain-starter.ts'

const testDir = new TestDataDir()
afterAll(() => testDir.remove())
const image = testDir.bundle('hello', 'main.js', {
  'main.js': "export default { fetch: () => new Response('hello') }",
})

/** What the next pause or resume waits for, and whether it succeeds. */
interface Freezer {
  until: Promise<void>
  fails: 'pause' | 'resume' | undefined
}

type CallResult =
  | { readonly ok: true; readonly response: FnResponse }
  | { readonly ok: false; readonly error: FndError }

/** Wraps the process driver so that its instances can be paused. */
class FreezingDriver implements Driver {
  readonly name = 'freezing'
  readonly #driver: Driver
  readonly #freezer: Freezer

  constructor(driver: Driver, freezer: Freezer) {
    this.#driver = driver
    this.#freezer = freezer
  }

  takes(): boolean {
    return true
  }
  prepare(spec: FnSpec): Promise<void> {
    return this.#driver.prepare(spec)
  }
  async start(spec: StartSpec, id: string, signal: AbortSignal): Promise<Instance> {
    const instance = await this.#driver.start(spec, id, signal)
    const send = async (what: 'pause' | 'resume') => {
      await this.#freezer.until
      if (this.#freezer.fails === what) throw new FndError('internal', { detail: what })
      process.kill(instance.pid, what === 'pause' ? 'SIGSTOP' : 'SIGCONT')
    }
    return { ...instance, pause: () => send('pause'), resume: () => send('resume') }
  }
  isolation(spec?: FnSpec): ReturnType<Driver['isolation']> {
    return this.#driver.isolation(spec)
  }
  [Symbol.asyncDispose](): Promise<void> {
    return this.#driver[Symbol.asyncDispose]() as Promise<void>
  }
}

async function open(changes: Partial<FnSpec> = {}) {
  const freezer: Freezer = { until: Promise.resolve(), fails: undefined }
  const output = { output: () => {} }
  const processes = await testDir.open({ output, env: { FND_SPARE_WORKERS: '0' } })
  const events: string[] = []
  const pids: number[] = []
  const runner = runnerOf(starterOf(new FreezingDriver(processes, freezer)), event => {
    events.push(event.kind)
    if (event.kind === 'ready') pids.push(event.pid)
  })
  const spec = specOf(image, { pauseAfterMs: 100, ...changes })
  runner.pool.define(spec)
  const call = () =>
    new Promise<CallResult>(resolve => {
      runner.call(spec, {
        headers: '',
        body: null,
        length: undefined,
        caller: new AbortController(),
        onResponse: (_, response) => resolve({ ok: true, response }),
        onFailure: (_, error) => resolve({ ok: false, error }),
      })
    })
  const isAsleep = () => pids.some(pid => /^\d+ \(.*\) T/s.test(statOf(pid)))
  const close = async () => {
    await runner.drain(1000)
    await processes[Symbol.asyncDispose]()
  }
  const count = (kind: string) => events.filter(each => each === kind).length
  return { freezer, runner, spec, call, isAsleep, count, pids, [Symbol.asyncDispose]: close }
}

/** Empty when the process is gone. */
function statOf(pid: number): string {
  try {
    return readFileSync(`/proc/${pid}/stat`, 'utf8')
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code !== 'ENOENT') throw cause
    return ''
  }
}

describe('a paused process', () => {
  test('uses no CPU, and is resumed by the next call', async () => {
    await using world = await open()
    expect((await world.call()).ok).toBe(true)
    for (let round = 1; round <= 3; round += 1) {
      await until(
        () => world.count('paused') === round && world.isAsleep(),
        'the instance is paused',
      )
      expect(world.runner.pool.stats().fns[0]).toMatchObject({ idle: 0, paused: 1 })
      expect((await world.call()).ok).toBe(true)
      expect(world.isAsleep()).toBe(false)
    }
    expect([world.count('starting'), world.count('resumed')]).toEqual([1, 3])
  })

  test('that cannot be resumed is stopped, and the call gets another', async () => {
    await using world = await open()
    await world.call()
    await until(() => world.count('paused') === 1, 'the instance is paused')
    world.freezer.fails = 'resume'
    expect((await world.call()).ok).toBe(true)
    expect([world.count('resume-failed'), world.count('ready')]).toEqual([1, 2])
    await until(() => statOf(world.pids[0] ?? 0) === '', 'the first instance has exited')
  })

  test('stops like any other: when retired, when drained, or by itself', async () => {
    await using world = await open({ instancesMin: 1 })
    await until(() => world.count('paused') === 1, 'the instance is paused')
    process.kill(world.pids[0] ?? 0, 'SIGKILL')
    await until(() => world.count('paused') === 2, 'the second instance is paused')
    world.runner.pool.retire(world.spec.key)
    await until(() => world.count('gone') === 2, 'both instances have exited')
    world.runner.pool.define(world.spec)
    await until(() => world.count('paused') === 3, 'the third instance is paused')
    await world.runner.drain(0)
    expect(world.pids.map(statOf)).toEqual(['', '', ''])
  })
})

describe('a pause in progress', () => {
  test('finishes before the resume that a call requests', async () => {
    await using world = await open()
    await world.call()
    const { promise, resolve } = Promise.withResolvers<void>()
    world.freezer.until = promise
    await until(() => world.runner.pool.stats().fns[0]?.paused === 1, 'the pause has started')
    const response = world.call()
    expect(world.isAsleep()).toBe(false)
    resolve()
    expect((await response).ok).toBe(true)
    expect([world.count('paused'), world.count('resumed')]).toEqual([1, 1])
  })

  test('that fails leaves the instance to a call that arrived meanwhile', async () => {
    await using world = await open()
    await world.call()
    const { promise, resolve } = Promise.withResolvers<void>()
    world.freezer.until = promise
    world.freezer.fails = 'pause'
    await until(() => world.runner.pool.stats().fns[0]?.paused === 1, 'the pause has started')
    const response = world.call()
    resolve()
    expect((await response).ok).toBe(true)
    expect([world.count('pause-failed'), world.count('starting')]).toEqual([1, 1])
    world.freezer.fails = undefined
    await until(() => world.count('paused') === 1, 'the pause is retried')
  })

  test('does not outlive its instance', async () => {
    await using world = await open()
    await world.call()
    const { promise, resolve } = Promise.withResolvers<void>()
    world.freezer.until = promise
    await until(() => world.runner.pool.stats().fns[0]?.paused === 1, 'the pause has started')
    world.runner.pool.retire(world.spec.key)
    resolve()
    await until(() => world.count('gone') === 1, 'the instance has exited')
    expect(world.runner.pool.stats().fns).toEqual([])
  })
})
