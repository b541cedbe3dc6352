/**
 * Tests the older formats under the runner: what callers receive, and what happens to instances.
 */

import { afterEach, describe, expect, test } from 'bun:test'
import { join } from 'node:path'
import type { FndError } from '../../../src/base/errors.ts'
import { IdSource } from '../../../src/base/ids/ids.ts'
import { systemClock } from '../../../src/base/time/clock.ts'
import { Bridge } from '../../../src/exec/docker/stdio/bridge.ts'
import type { OneShot } from '../../../src/exec/docker/stdio/protocol.ts'
import type { Driver, FnSpec, Instance } from '../../../src/exec/driver.ts'
import { Runner } from '../../../src/exec/runner.ts'
import type { FnResponse } from '../../../src/http/client/exchange.ts'
import { specOf } from '../../contract/driver.ts'
import { until } from '../../until.ts'
import { starterOf } from '../start/plain-starter.ts'
import { exitOf, headOf, limits, spawn, stdioOf, useBridges } from './bridge-harness.ts'

useBridges()
const runners: Runner[] = []
afterEach(async () => {
  for (const runner of runners.splice(0)) await runner.drain(0)
})

/** Runs processes as the Docker driver runs containers. */
class FormatDriver implements Driver {
  readonly name = 'formats'
  started = 0
  /** For `default`: the commands that calls ran. */
  runs = 0
  readonly #command: readonly string[]

  constructor(command: readonly string[]) {
    this.#command = command
  }

  takes(): boolean {
    return true
  }

  async prepare(): Promise<void> {}

  async start(spec: FnSpec, id: string): Promise<Instance> {
    this.started += 1
    if (spec.format === 'default') {
      const ended = Promise.withResolvers<{ code: 0; signal: null; outOfMemory: false }>()
      const bridge = new Bridge(spec, limits, { kind: 'cold', oneShot: this.#oneShot() })
      const stop = async () => {
        await bridge.dispose()
        ended.resolve({ code: 0, signal: null, outOfMemory: false })
      }
      const connect = () => bridge
      return { id, pid: 0, connect, exited: ended.promise, stop, memoryBytes: () => undefined }
    }
    const child = spawn(this.#command)
    const bridge = new Bridge(spec, limits, { kind: 'hot', stdio: stdioOf(child) })
    const stop = async () => {
      await bridge.dispose()
      child.kill('SIGKILL')
      await child.exited
    }
    void bridge.broken.then(stop)
    const connect = () => bridge
    const exited = exitOf(child)
    return { id, pid: child.pid, connect, exited, stop, memoryBytes: () => undefined }
  }

  #oneShot(): OneShot {
    return {
      run: async (env, signal) => {
        this.runs += 1
        const child = spawn(this.#command, env)
        signal.addEventListener('abort', () => child.kill('SIGKILL'))
        return { ...stdioOf(child), exited: exitOf(child) }
      },
    }
  }

  isolation() {
    return { level: 'process', measures: [] } as const
  }

  async [Symbol.asyncDispose](): Promise<void> {}
}

function open(command: readonly string[], overrides: Partial<FnSpec>) {
  const driver = new FormatDriver(command)
  const runner = new Runner({
    clock: systemClock,
    ids: new IdSource(systemClock, { machine: 1n, counter: 1 }),
    starter: starterOf(driver),
    pool: {
      memoryMbMax: 10_000,
      startsMax: 4,
      cpus: 2,
      waitingPerFnMax: 100,
      waitingMax: 100,
      waitMs: 30_000,
    },
    ...limits,
    isSaturated: () => false,
    calls: {
      queued: () => undefined,
      placed: () => undefined,
      refused: () => undefined,
      released: () => undefined,
    },
    instances: { begin: () => undefined, end: () => undefined, event: () => undefined },
  })
  runners.push(runner)
  const spec = specOf('img', overrides)
  runner.pool.define(spec)
  const call = (
    text: string,
    path = '/t/demo/about',
    signal = new AbortController().signal,
    timeoutMs?: number,
  ) =>
    new Promise<CallResult>(resolve => {
      // The runner writes the first lines of the head itself.
      const headers = headOf(path).split('\r\n').slice(4).join('\r\n')
      const body = Buffer.from(text)
      runner.call(spec, {
        headers,
        body,
        length: undefined,
        caller: { signal },
        timeoutMs,
        onResponse: (_, response) => resolve({ ok: true, response }),
        onFailure: (_, error) => resolve({ ok: false, error }),
      })
    })
  return { driver, runner, call }
}

type CallResult =
  | { readonly ok: true; readonly response: FnResponse }
  | { readonly ok: false; readonly error: FndError }

async function textOf(result: CallResult): Promise<string> {
  if (!result.ok) return `${result.error.status} ${result.error.code}: ${result.error.message}`
  return new Response(result.response.body as Uint8Array<ArrayBuffer>).text()
}

const fixture = (name: string) => ['node', join(import.meta.dir, 'fixtures', `${name}-fn.mjs`)]

describe('hot', () => {
  test('concurrent callers each get their own response', async () => {
    const { call, driver } = open(fixture('json'), { format: 'json', instancesMax: 2 })
    const texts = Array.from({ length: 40 }, (_, i) => `call ${i}`)
    const responses = await Promise.all(texts.map(async text => textOf(await call(text))))
    expect(responses).toEqual(texts)
    expect(driver.started).toBeLessThanOrEqual(2)
  })

  test('an invalid response gives Fn’s error, and a new instance starts', async () => {
    const { call, driver } = open(fixture('json'), { format: 'json' })
    expect(await textOf(await call('list'))).toBe(
      '502 function-response-invalid: ' +
        'invalid json response from function err: "body" must be a string',
    )
    expect(await textOf(await call('next'))).toBe('next')
    expect(driver.started).toBe(2)
  })

  test('an exit in the middle of a call fails the call', async () => {
    const { call, driver } = open(fixture('http'), { format: 'http' })
    const died = '502 function-died: error receiving function response'
    expect(await textOf(await call('', '/t/demo/exit'))).toBe(died)
    expect(await textOf(await call('x', '/t/demo/echo'))).toBe('x')
    expect(driver.started).toBe(2)
  })

  test('a timeout stops the instance', async () => {
    const { call, driver } = open(fixture('http'), { format: 'http', timeoutMs: 1000 })
    expect(await textOf(await call('', '/t/demo/hang'))).toBe('504 call-timeout: Timed out')
    expect(await textOf(await call('x', '/t/demo/echo', undefined, 60_000))).toBe('x')
    expect(driver.started).toBe(2)
  })

  test('output between calls stops the instance before the next call', async () => {
    const { call, driver, runner } = open(fixture('http'), { format: 'http' })
    expect(await textOf(await call('a', '/t/demo/late'))).toBe('a')
    await until(() => runner.pool.instancesOf('key').length === 0, 'the instance is gone')
    expect(await textOf(await call('b', '/t/demo/echo'))).toBe('b')
    expect(driver.started).toBe(2)
  })
})

describe('cold', () => {
  test('each call gets a container, in sequence within one instance', async () => {
    const { call, driver } = open(['sh', '-c', 'cat; [ "$FN_PATH" != /fail ]'], {
      format: 'default',
      instancesMax: 1,
    })
    expect(await textOf(await call('one'))).toBe('one')
    expect(await textOf(await call('two', '/t/demo/fail'))).toBe(
      '502 function-failed: function failed: exit code 1',
    )
    expect(await textOf(await call('three'))).toBe('three')
    expect(driver).toMatchObject({ started: 1, runs: 3 })
  })

  test('a call runs on when its caller disconnects', async () => {
    const { call, driver, runner } = open(['sleep', '1000'], { format: 'default' })
    const caller = new AbortController()
    const result = call('', '/t/demo/x', caller.signal)
    await until(() => driver.runs === 1, 'the call runs')
    caller.abort()
    expect(await textOf(await result)).toStartWith('444 client-gone')
    expect(runner.calls().map(({ state }) => state)).toEqual(['running'])
  })
})
