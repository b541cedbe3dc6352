/** The legacy formats in containers of a real daemon. */

import { afterAll, afterEach, beforeAll, describe, expect, setDefaultTimeout, test } from 'bun:test'
import type { DockerRuntime } from '../../../src/exec/docker/open.ts'
import type { StartSpec } from '../../../src/exec/driver.ts'
import { Collector, noSignal, specOf } from '../../contract/driver.ts'
import { bytesOf, call, headOf, limits, mib, streamOf } from '../../exec/docker/bridge-harness.ts'
import { until } from '../../until.ts'
import { Daemon } from './daemon.ts'
import { openDockerDriver } from './docker-driver.ts'
import { makeImages } from './images.ts'

setDefaultTimeout(60_000)
const startTimeoutMs = 120_000
let daemon: Daemon
let docker: DockerRuntime
const closers: (() => Promise<void>)[] = []
const output = new Collector()
let count = 0

beforeAll(async () => {
  daemon = await Daemon.start()
  await makeImages(daemon.docker, [
    ...(['fn-default', 'fn-http', 'fn-json', 'fn-static'] as const),
    ...(['fn-no-entrypoint', 'fn-no-command'] as const),
  ])
  docker = await openDockerDriver({ env: { DOCKER_HOST: daemon.host }, output })
}, startTimeoutMs)
afterEach(async () => {
  for (const close of closers.splice(0).reverse()) await close()
})
afterAll(async () => {
  await docker[Symbol.asyncDispose]()
  await daemon[Symbol.asyncDispose]()
})

async function open(image: string, overrides: Partial<StartSpec>) {
  count += 1
  const spec = specOf(image, { network: 'none', ...overrides })
  const instance = await docker.driver.start(spec, `instance-${count}`, noSignal)
  const client = instance.connect(limits)
  closers.push(async () => {
    client.close()
    await instance.stop(0)
  })
  return { client, instance }
}

async function containersNow(): Promise<string[]> {
  const listed = await daemon.docker.listContainers({ all: true })
  return listed.map(({ State }) => State)
}

const header = (name: string, value: string) => headOf('/t/demo/x', [`fn-http-h-${name}: ${value}`])

const eventuallyNone = () =>
  until(async () => (await containersNow()).length === 0, 'no container is left')
const eventuallyRunning = () =>
  until(async () => (await containersNow()).includes('running'), 'a container runs')

describe('containers', () => {
  test('default: the whole body and EOF go in, and the whole output comes out', async () => {
    const { client } = await open('fn-default:1', { format: 'default' })
    const small = await call(client, { head: header('x', 'y'), body: Buffer.from('hello') })
    expect(small.body.toString()).toBe('hello')
    const body = bytesOf(3 * mib)
    const large = await call(client, { body: streamOf([body]), length: body.length })
    expect(large.fault).toBeNull()
    expect(large.body.equals(body)).toBe(true)
    await eventuallyNone()
  })

  test.each([
    ['exit', undefined, 'function failed: exit code 3'],
    ['deaf', 'did not read\n', undefined],
  ])('default: %s', async (mode, text, refusal) => {
    const { client } = await open('fn-default:1', { format: 'default', env: { MODE: mode } })
    const outcome = await call(client, { body: bytesOf(mib) })
    expect({ text: outcome.body.toString(), refusal: outcome.refusal?.message }).toEqual({
      text: text ?? '',
      refusal,
    } as never)
  })

  test('default: an aborted exchange stops the container', async () => {
    const env = { MODE: 'sleep' }
    const { client } = await open('fn-default:1', { format: 'default', env })
    const exchange = client.exchange(
      headOf('/t/demo/x'),
      { body: null, length: undefined },
      { onResponse: () => undefined, onExchangeFinished: () => undefined },
    )
    await eventuallyRunning()
    exchange.abort('aborted')
    await eventuallyNone()
  })

  test('default: stderr is the log', async () => {
    const env = { MODE: 'log' }
    const { client, instance } = await open('fn-default:1', { format: 'default', env })
    expect((await call(client, { body: Buffer.from('hello') })).body.toString()).toBe('hello')
    await until(() => output.of(instance.id, 'stderr') === 'to stderr\n', 'the log is kept')
    expect(output.of(instance.id, 'stdout')).toBe('')
  })

  test('default: stopping an instance stops the container of its call', async () => {
    const env = { MODE: 'sleep' }
    const { client, instance } = await open('fn-default:1', { format: 'default', env })
    const outcome = call(client)
    await eventuallyRunning()
    await instance.stop(0)
    const { fault, refusal } = await outcome
    expect(fault ?? refusal?.code).toMatch(/^(closed|function-failed)$/)
    expect(await containersNow()).toEqual([])
    expect((await instance.exited).code).toBe(0)
  })

  test('a missing program is reported', async () => {
    const cold = await open('fn-no-entrypoint:1', { format: 'default' })
    const { refusal } = await call(cold.client)
    expect(refusal?.message).toBe('function failed: exit code 127')
    const hot = await open('fn-no-entrypoint:1', { format: 'http' })
    expect(await hot.instance.exited).toMatchObject({ code: 127 })
    await eventuallyNone()
  })

  test('a container that the daemon refuses is reported', async () => {
    const cold = await open('fn-no-command:1', { format: 'default' })
    const { refusal } = await call(cold.client)
    expect(refusal?.message).toMatch(/no command specified/i)
    const hot = open('fn-no-command:1', { format: 'http' })
    const failure = await hot.then(
      () => undefined,
      (cause: unknown) => cause,
    )
    expect(failure).toMatchObject({ code: refusal?.code, message: refusal?.message })
    await eventuallyNone()
  })

  test('http: one container serves consecutive calls', async () => {
    const { client } = await open('fn-http:1', { format: 'http', env: { A: 'b' } })
    for (const text of ['one', '', 'three']) {
      const outcome = await call(client, { head: header('a', 'b'), body: Buffer.from(text) })
      expect(outcome.body.toString()).toBe(text)
    }
    const status = await call(client, { head: header('x-do', 'status') })
    expect(status.headers).toMatchObject({ 'fn-http-status': '418', 'Fn-Http-H-X-Http': 'yes' })
    const env = await call(client, { head: header('x-do', 'env') })
    expect(env.body.toString()).toContain('A=b\n')
    expect(env.body.toString()).toContain('FN_PATH=/hello')
    expect(await containersNow()).toEqual(['running'])
  })

  test('http: garbage output and an exit during a call are errors', async () => {
    const one = await open('fn-http:1', { format: 'http' })
    const garbage = await call(one.client, { head: header('x-do', 'garbage') })
    expect(garbage.refusal?.message).toStartWith('invalid http response from function err:')
    await one.instance.exited
    const two = await open('fn-http:1', { format: 'http' })
    const exit = await call(two.client, { head: header('x-do', 'exit') })
    expect(exit.refusal?.message).toBe('function failed: exit code 3')
    expect(await two.instance.exited).toMatchObject({ code: 3 })
  })

  test('json: one container serves consecutive calls', async () => {
    const { client } = await open('fn-json:1', { format: 'json' })
    const body = Buffer.from('ä"\\'.repeat(100_000))
    for (const sent of [Buffer.from('one'), body, Buffer.from('two')]) {
      expect((await call(client, { body: sent })).body.equals(sent)).toBe(true)
    }
    const status = await call(client, { body: Buffer.from('status') })
    expect(status.headers['fn-http-status']).toBe('418')
  })

  test('http: an idle container is paused and resumed', async () => {
    const { client, instance } = await open('fn-http:1', { format: 'http' })
    await instance.pause?.()
    expect(await containersNow()).toEqual(['paused'])
    await instance.resume?.()
    expect((await call(client, { body: Buffer.from('x') })).body.toString()).toBe('x')
  })
})
