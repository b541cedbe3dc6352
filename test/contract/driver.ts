/**
 * Tests the contract of every driver (src/exec/driver.ts). The function is
 * `test/exec/fixtures/contract-fn.js`, which implements http-stream itself, packaged for the
 * driver.
 */

import { afterEach, describe, expect, test } from 'bun:test'
import type { Driver, Instance, OutputSink, StartSpec } from '../../src/exec/driver.ts'
import type { Exchanger, FnResponse } from '../../src/http/client/exchange.ts'
import { commandOf, isAlive, processIds } from '../processes.ts'
import { until } from '../until.ts'

export interface DriverUnderTest {
  readonly name: string
  /** Opens a driver whose instances have `startTimeoutMs` to get ready. */
  open(options: { output: OutputSink; startTimeoutMs: number }): Promise<Driver>
  /** An image that runs `contract-fn.js`. */
  readonly image: string
  /** An image of the driver's kind that does not exist. */
  readonly missingImage: string
  /** A memory limit that is enough for the function, and that it must not exceed. */
  readonly memoryMb: number
  /** Set if another run has tested how this driver validates and calls an instance's socket. */
  readonly isSocketCovered?: boolean
}

/** Collects the beginning of the instances' output, and counts the rest. */
export class Collector implements OutputSink {
  readonly text = new Map<string, string>()
  readonly #decoder = new TextDecoder()
  /** Awaited before each chunk is accepted. */
  gate: Promise<void> = Promise.resolve()
  bytes = 0

  async output(instanceId: string, stream: string, chunk: Uint8Array): Promise<void> {
    await this.gate
    this.bytes += chunk.length
    const key = `${instanceId} ${stream}`
    const old = this.text.get(key) ?? ''
    if (old.length < 100_000) this.text.set(key, old + this.#decoder.decode(chunk))
  }

  of(instanceId: string, stream: 'stdout' | 'stderr'): string {
    return this.text.get(`${instanceId} ${stream}`) ?? ''
  }
}

export function specOf(image: string, overrides: Partial<StartSpec> = {}): StartSpec {
  const { env, ...rest } = overrides
  return {
    purpose: 'instance',
    process: 'web',
    key: 'key',
    fnId: 'fn-1',
    fnName: 'hello',
    appId: 'app-1',
    appName: 'demo',
    image,
    memoryMb: 128,
    timeoutMs: 30_000,
    idleTimeoutMs: 30_000,
    env: {
      FN_FORMAT: 'http-stream',
      FN_LISTENER: 'unix:/tmp/iofs/lsnr.sock',
      FN_FN_ID: 'fn-1',
      FN_APP_ID: 'app-1',
      FN_FN_NAME: 'hello',
      FN_APP_NAME: 'demo',
      FN_MEMORY: '128',
      FN_TYPE: 'sync',
      ...env,
    },
    concurrency: 1,
    instancesMin: 0,
    instancesMax: 10,
    network: 'host',
    format: 'http-stream',
    dialect: 'fn',
    pull: 'missing',
    pauseAfterMs: Number.POSITIVE_INFINITY,
    syslogUrl: '',
    ...rest,
  }
}

const exchangers = new WeakMap<Instance, Exchanger>()

function exchangerOf(instance: Instance): Exchanger {
  const exchanger =
    exchangers.get(instance) ?? instance.connect({ headBytesMax: 2 ** 20, bodyBytesMax: 0 })
  exchangers.set(instance, exchanger)
  return exchanger
}

/** Makes one exchange with an instance, with an interface like `fetch`. */
export async function call(
  instance: Instance,
  headers: Record<string, string> = {},
  { method = 'POST', path = '/call', body, signal }: RequestInit & { path?: string } = {},
): Promise<Response> {
  const all = { host: 'localhost', 'fn-call-id': '01HZXW5RZZ0000000000000000', ...headers }
  const lines = Object.entries(all).map(([name, value]) => `${name}: ${value}\r\n`)
  const request = { body: body instanceof ReadableStream ? body : await new Response(body).bytes() }
  const responded = Promise.withResolvers<FnResponse>()
  const head = `${method} ${path} HTTP/1.1\r\n${lines.join('')}`
  const exchange = exchangerOf(instance).exchange(head, request, {
    onResponse: responded.resolve,
    onExchangeFinished: (_, failure) =>
      responded.reject(new Error(`the exchange ended: ${failure}`)),
  })
  signal?.addEventListener('abort', () => exchange.abort('aborted'))
  const fnResponse = await responded.promise
  const response = new Response(fnResponse.body, { status: fnResponse.status })
  for (let i = 0; i < fnResponse.headers.length; i += 2) {
    response.headers.append(fnResponse.headers[i] ?? '', fnResponse.headers[i + 1] ?? '')
  }
  return response
}

export const noSignal = new AbortController().signal

export async function refusal(start: Promise<unknown>): Promise<{ code: string; text: string }> {
  const outcome = await start.then(
    () => undefined,
    cause => cause,
  )
  if (outcome === undefined) throw new Error('the start was expected to fail')
  return { code: outcome.code, text: outcome.message }
}

export function testDriver(under: DriverUnderTest): void {
  const open: { driver?: Promise<Driver> } = {}
  let output = new Collector()
  let count = 0

  const driverWith = async (startTimeoutMs = 20_000): Promise<Driver> => {
    output = new Collector()
    open.driver = under.open({ output, startTimeoutMs })
    return open.driver
  }
  const spec = (env: Record<string, string> = {}, rest: Partial<StartSpec> = {}) =>
    specOf(under.image, { memoryMb: under.memoryMb, ...rest, env })
  const startInstance = async (env: Record<string, string> = {}, rest: Partial<StartSpec> = {}) => {
    count += 1
    const id = `instance-${count}`
    const driver = await (open.driver ?? driverWith())
    return driver.start(spec(env, rest), id, noSignal)
  }
  afterEach(async () => {
    const driver = await open.driver
    delete open.driver
    await driver?.[Symbol.asyncDispose]()
  })

  describe(`driver contract: ${under.name}`, () => {
    if (!under.isSocketCovered) {
      testCalls(startInstance)
      testSockets(startInstance)
    }
    testStarts({ driverWith, started: startInstance, spec, under })
    testEnds({ started: startInstance, driver: () => open.driver, output: () => output })
    testOutput(startInstance, () => output)
  })
}

type StartInstance = (env?: Record<string, string>, rest?: Partial<StartSpec>) => Promise<Instance>

function testCalls(startInstance: StartInstance): void {
  test('an instance echoes the request body', async () => {
    const instance = await startInstance()
    const response = await call(instance, {}, { body: 'hello' })
    expect(response.status).toBe(200)
    expect(await response.text()).toBe('hello')
  })

  test('headers arrive as they were sent', async () => {
    const instance = await startInstance()
    const response = await call(instance, { 'x-do': 'headers', 'fn-deadline': 'soon', 'x-a': 'b' })
    expect(await response.json()).toMatchObject({ 'fn-deadline': 'soon', 'x-a': 'b' })
  })

  test('a failed call leaves the instance usable', async () => {
    const instance = await startInstance()
    expect((await call(instance, { 'x-do': 'fail' })).status).toBe(502)
    expect((await call(instance)).status).toBe(200)
  })

  test('a request body streams: its start arrives before its end is sent', async () => {
    const instance = await startInstance()
    const { readable, writable } = new TransformStream<Uint8Array, Uint8Array>()
    const writer = writable.getWriter()
    const response = call(instance, { 'x-do': 'first-chunk' }, { body: readable as never })
    await writer.write(Buffer.from('one'))
    const reader = (await response).body?.getReader()
    expect(Buffer.from((await reader?.read())?.value ?? []).toString()).toBe('got one\n')
    await writer.close()
    expect(Buffer.from((await reader?.read())?.value ?? []).toString()).toBe('end\n')
  })

  test('a response body streams: each chunk arrives before the next is made', async () => {
    const instance = await startInstance()
    const reader = (await call(instance, { 'x-do': 'drip' })).body?.getReader()
    const seen: string[] = []
    for (;;) {
      const next = await reader?.read()
      if (next === undefined || next.done) break
      seen.push(Buffer.from(next.value).toString())
      await call(instance, { 'x-do': 'let-drip' })
    }
    expect(seen).toEqual(['piece 0\n', 'piece 1\n', 'piece 2\n', 'end\n'])
  })

  test('connections are kept alive', async () => {
    const instance = await startInstance()
    const once = async () => (await call(instance, { 'x-do': 'connections' })).text()
    const [first, second, third] = [await once(), await once(), await once()]
    expect([second, third]).toEqual([first, first])
  })

  test('an instance handles many calls concurrently', async () => {
    const instance = await startInstance()
    const responses = Array.from({ length: 20 }, (_, i) =>
      call(instance, {}, { body: `call ${i}` }),
    )
    const texts = await Promise.all(responses.map(async response => (await response).text()))
    expect(texts).toEqual(Array.from({ length: 20 }, (_, i) => `call ${i}`))
  })

  test('a large body passes intact in both directions', async () => {
    const instance = await startInstance()
    const body = Buffer.alloc(20 << 20, 'abcdefg')
    const back = Buffer.from(await (await call(instance, {}, { body })).arrayBuffer())
    expect(back.equals(body)).toBe(true)
  })
}

function testSockets(startInstance: StartInstance): void {
  for (const mode of ['link-absolute', 'link-up', 'link-slash', 'link-file', 'link-chain']) {
    test(`an invalid socket fails with init-failed (${mode})`, async () => {
      const { code } = await refusal(startInstance({ MODE: mode }))
      expect(code).toBe('init-failed')
    })
  }

  test('a dangling link fails with init-failed', async () => {
    const { code } = await refusal(startInstance({ MODE: 'link-nothing' }))
    expect(code).toBe('init-failed')
  })

  test('the validated socket stays in use, even if the link changes later', async () => {
    const instance = await startInstance()
    expect(await (await call(instance, { 'x-do': 'relink' })).text()).toBe('relinked')
    expect((await call(instance)).status).toBe(200)
  })
}

interface StartTests {
  readonly driverWith: (startTimeoutMs?: number) => Promise<Driver>
  readonly started: StartInstance
  readonly spec: (env?: Record<string, string>, rest?: Partial<StartSpec>) => StartSpec
  readonly under: DriverUnderTest
}

function testStarts({ driverWith, started: startInstance, spec, under }: StartTests): void {
  test('the driver accepts only its own kind of image', async () => {
    const driver = await driverWith()
    expect(driver.takes(under.image)).toBe(true)
    expect(driver.takes('no-such-scheme://thing')).toBe(false)
  })

  test('an image that does not exist is refused by prepare', async () => {
    const driver = await driverWith()
    await driver.prepare(spec())
    const { code } = await refusal(driver.prepare(specOf(under.missingImage)))
    expect(code).not.toBe('internal')
  })

  test('a function that is not ready in time fails with init-timeout', async () => {
    await driverWith(500)
    const { code } = await refusal(startInstance({ MODE: 'never' }))
    expect(code).toBe('init-timeout')
  })

  test('an exit before readiness fails with init-failed and the last output', async () => {
    const { code, text } = await refusal(startInstance({ MODE: 'exit' }))
    expect(code).toBe('init-failed')
    expect(text).toContain('cannot start today')
    expect(text).toContain('exit code 3')
  })

  test('a start can be cancelled', async () => {
    const driver = await driverWith()
    const cancel = new AbortController()
    const starting = driver.start(spec({ MODE: 'never' }), 'cancelled', cancel.signal)
    setTimeout(() => cancel.abort(), 50)
    expect((await refusal(starting)).code).toBe('init-failed')
  })

  test('the environment is that of the spec, with a working FN_LISTENER', async () => {
    const instance = await startInstance({ COLOUR: 'grün', EMPTY: '', MULTI: 'a\nb=c' })
    const response = await call(instance, { 'x-do': 'env' })
    const env = (await response.json()) as Record<string, string>
    expect(env).toMatchObject({
      COLOUR: 'grün',
      EMPTY: '',
      MULTI: 'a\nb=c',
      FN_FN_ID: 'fn-1',
      FN_FORMAT: 'http-stream',
    })
    expect(env.FN_LISTENER).toMatch(/^unix:\/.*\/lsnr\.sock$/)
    expect(env.BUN_OPTIONS ?? '').toMatch(/^(?:--preload=\S+\/fnd-fixes\.js)?$/)
    const ours = Object.keys(env).filter(name =>
      /^(FND_|BUN_(?!BE_BUN$|OPTIONS$)|npm_|SSH_|HOSTNAME)/.test(name),
    )
    expect(ours).toEqual([])
  })

  test('instances of one spec are separate', async () => {
    const [a, b] = await Promise.all([startInstance(), startInstance()])
    expect(a.pid).not.toBe(b.pid)
    await a.stop(0)
    expect((await call(b)).status).toBe(200)
  })

  test('isolation lists its measures', async () => {
    const driver = await driverWith()
    const { measures } = driver.isolation(spec())
    expect(measures.length).toBeGreaterThan(3)
    for (const measure of measures) expect(measure.note).not.toBe('')
  })
}

interface EndTests {
  readonly started: StartInstance
  readonly driver: () => Promise<Driver> | undefined
  readonly output: () => Collector
}

function testEnds({ started: startInstance, driver, output }: EndTests): void {
  test('stop terminates the process, and exited resolves', async () => {
    const instance = await startInstance()
    await instance.stop(0)
    await instance.exited
    expect(isAlive(instance.pid)).toBe(false)
    await expect(call(instance)).rejects.toThrow()
  })

  test('stop may be called twice, and after the exit', async () => {
    const instance = await startInstance()
    await Promise.all([instance.stop(0), instance.stop(0)])
    await instance.stop(1000)
    expect(isAlive(instance.pid)).toBe(false)
  })

  test('a function gets SIGTERM and a grace period', async () => {
    const instance = await startInstance({ MODE: 'polite' })
    await instance.stop(10_000)
    expect(await instance.exited).toMatchObject({ code: 5, signal: null })
    expect(output().of(instance.id, 'stdout')).toContain('goodbye')
  })

  test('a function that ignores SIGTERM is killed after the grace period', async () => {
    const instance = await startInstance({ MODE: 'stubborn' })
    await instance.stop(50)
    expect(await instance.exited).toMatchObject({ signal: 'SIGKILL', outOfMemory: false })
    expect(isAlive(instance.pid)).toBe(false)
  })

  test('child processes of a function are killed with it', async () => {
    const instance = await startInstance()
    // The duration distinguishes this child from those of concurrent tests.
    const seconds = String(1_000_000 + process.pid)
    await call(instance, { 'x-do': 'children', 'x-seconds': seconds })
    await until(() => sleepers(seconds).length > 0, 'the child runs')
    await instance.stop(0)
    expect(sleepers(seconds)).toEqual([])
  })

  test('a crash in a call breaks the connection and reports the exit code', async () => {
    const instance = await startInstance()
    await expect(call(instance, { 'x-do': 'crash' })).rejects.toThrow()
    expect(await instance.exited).toMatchObject({ code: 7, outOfMemory: false })
  })

  test('a crash in the middle of a response fails the body', async () => {
    const instance = await startInstance()
    const response = await call(instance, { 'x-do': 'half' }).catch(cause => cause)
    if (response instanceof Response) await expect(response.text()).rejects.toThrow()
    expect((await instance.exited).code).toBe(8)
  })

  test('exceeding the memory limit kills the instance, and is reported as such', async () => {
    const instance = await startInstance()
    await expect(call(instance, { 'x-do': 'allocate' })).rejects.toThrow()
    expect(await instance.exited).toMatchObject({ outOfMemory: true })
  })

  test('memory usage is reported while the instance runs', async () => {
    const instance = await startInstance()
    expect(instance.memoryBytes()).toBeGreaterThan(0)
    await instance.stop(0)
    expect(instance.memoryBytes()).toBeUndefined()
  })

  test('CPU time, if reported, grows with work and is unknown after the exit', async () => {
    const instance = await startInstance()
    const { cpuMs = () => undefined } = instance
    const before = cpuMs()
    const hasGrown = () => before === undefined || (cpuMs() ?? 0) > before
    while (!hasGrown()) await (await call(instance)).text()
    await instance.stop(0)
    expect(cpuMs()).toBeUndefined()
  })

  test('closing the driver leaves no instance', async () => {
    const instances = await Promise.all([startInstance(), startInstance({ MODE: 'stubborn' })])
    await (await driver())?.[Symbol.asyncDispose]()
    expect(instances.map(instance => isAlive(instance.pid))).toEqual([false, false])
    for (const instance of instances) await instance.exited
  })
}

/** Finds the `sleep` processes that were started with this argument. */
function sleepers(seconds: string): number[] {
  return processIds().filter(pid => commandOf(pid).join(' ') === `/bin/sleep ${seconds}`)
}

function testOutput(startInstance: StartInstance, output: () => Collector): void {
  test('both output streams arrive, with the id of the instance', async () => {
    const instance = await startInstance()
    await call(instance, { 'x-do': 'log' })
    await until(() => output().of(instance.id, 'stderr') !== '', 'stderr arrives')
    await until(() => output().of(instance.id, 'stdout') !== '', 'stdout arrives')
    expect(output().of(instance.id, 'stdout')).toContain('to stdout\n')
    expect(output().of(instance.id, 'stderr')).toContain('to stderr\n')
  })

  test('a slow receiver applies backpressure to the function, and loses nothing', async () => {
    const instance = await startInstance()
    const { promise, resolve } = Promise.withResolvers<void>()
    output().gate = promise
    let isDone = false
    const done = call(instance, { 'x-do': 'log-much', 'x-lines': '8192' }).then(response => {
      isDone = true
      return response.text()
    })
    await Bun.sleep(200)
    expect(isDone).toBe(false)
    expect(output().bytes).toBe(0)
    resolve()
    expect(await done).toBe('8192')
    await until(() => output().bytes === 8192 * 1024, 'all output arrives')
  })

  test('output written just before the exit arrives before exited resolves', async () => {
    const instance = await startInstance({ MODE: 'polite' })
    await instance.stop(10_000)
    expect(output().of(instance.id, 'stdout')).toContain('goodbye\n')
  })
}
