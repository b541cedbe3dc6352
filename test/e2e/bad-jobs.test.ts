/** Queued calls that crash, hang or are cancelled, and the calls around them. */

import { expect, test } from 'bun:test'
import { until } from '../until.ts'
import { sharedFnd } from './fnd.ts'
import { enqueue, stateOf, waitForResult } from './queued.ts'

/** Does what the test tells it in each step, and ignores aborts. */
const source = `const instance = crypto.randomUUID()
async function work(name, attempt) {
  for (;;) {
    const query = new URLSearchParams({ name, attempt, instance })
    const order = await (await fetch(process.env.DIRECTOR + '?' + query)).text()
    if (order === 'crash') process.exit(1)
    if (order === 'block') Bun.sleepSync(60_000)
    if (order === 'spin' && attempt === '1') for (;;) {}
    if (order === 'finish') return instance
    await Bun.sleep(10)
  }
}
export default {
  async fetch(request) {
    const name = await request.text()
    const done = work(name, request.headers.get('fnd-attempt'))
    if (!name.endsWith('stream')) return new Response(await done)
    return new Response(async function* () {
      yield 'begun'
      yield await done
    })
  }
}`

interface Step {
  readonly name: string
  readonly attempt: string
  readonly instance: string
}

const fnd = sharedFnd()

let count = 0

/** Deploys a function whose calls continue until `orders` says otherwise. */
async function direct(settings: object, timeout = 120) {
  const steps: Step[] = []
  const orders = new Map<string, 'crash' | 'block' | 'spin' | 'finish'>()
  const server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch(request) {
      const step = Object.fromEntries(new URL(request.url).searchParams) as unknown as Step
      steps.push(step)
      return new Response(orders.get(step.name) ?? '')
    },
  })
  const { url } = await fnd.deploy(
    `job${++count}`,
    { source },
    {
      config: { DIRECTOR: server.url.href },
      settings: { concurrency: 100, 'retry-delay': '20ms', ...settings },
      timeout,
    },
  )
  const of = (name: string, attempt = '1') =>
    steps.filter(step => step.name === name && step.attempt === attempt)
  const start = async (name: string, headers = {}) => {
    const call = await enqueue(url, name, headers)
    await until(() => of(name).length > 0, `${name} runs`)
    return call
  }
  const callDirectly = async (name: string) => {
    orders.set(name, 'finish')
    return (await fetch(url, { method: 'POST', body: name })).text()
  }
  const dispose = () => void server.stop(true)
  return { url, steps, orders, of, start, callDirectly, [Symbol.dispose]: dispose }
}

test.each([
  ['an instance of its own', {}],
  ['its turn under --max-instances', { 'max-instances': 1 }],
])('after a shared crash each call gets %s, and only the cause fails', async (_, settings) => {
  using job = await direct({ attempts: 1, ...settings })
  const calls = [await job.start('bad'), await job.start('good'), await job.start('good stream')]
  job.orders.set('bad', 'crash')
  await until(() => job.steps.some(({ attempt }) => attempt === '2'), 'a retry runs')
  job.orders.set('good', 'finish').set('good stream', 'finish')
  const ends = await Promise.all(calls.map(call => waitForResult(fnd, call)))
  expect(ends.map(({ state, attempts }) => [state, attempts.length])).toEqual([
    ['failed', 2],
    ['done', 2],
    ['done', 2],
  ])
  expect(ends[1]?.attempts[0]?.error).toContain('not counted')
  if ('max-instances' in settings) {
    const retries = job.steps.filter(({ attempt }) => attempt === '2').map(({ name }) => name)
    expect(retries.filter((name, at) => name !== retries[at - 1])).toHaveLength(3)
  }
})

test('a crash alone counts, and its retry spares callers and other jobs', async () => {
  using job = await direct({ attempts: 2, 'retry-delay': '1h' })
  job.orders.set('bad', 'crash')
  const bad = await job.start('bad')
  await until(async () => (await stateOf(fnd, bad)).state === 'delayed', 'the crash is counted')
  job.orders.delete('bad')
  const good = await job.start('good')
  await fetch(bad.location, { method: 'DELETE' })
  await fetch(`${bad.location}/redrive`, { method: 'POST' })
  const { instance } = await until(() => job.of('bad', '3')[0], 'the retry runs')
  expect(await job.callDirectly('caller')).not.toBe(instance)
  job.orders.set('bad', 'crash')
  await until(async () => (await stateOf(fnd, bad)).state === 'delayed', 'it has crashed again')
  job.orders.set('good', 'finish')
  expect(await waitForResult(fnd, good)).toMatchObject({ state: 'done', attempts: [{}] })
})

test('a call that times out beside a blocked event loop is retried apart from it', async () => {
  using job = await direct({ attempts: 2, 'async-timeout': '2s' })
  const [good, bad] = await Promise.all([job.start('good'), job.start('bad')])
  job.orders.set('bad', 'block')
  const isRetried = () => job.of('good', '2').length > 0 && job.of('bad', '2').length > 0
  await until(isRetried, 'both are retried')
  job.orders.set('good', 'finish')
  expect((await waitForResult(fnd, good)).state).toBe('done')
  await fetch(bad.location, { method: 'DELETE' })
})

test('calls that time out beside an endless loop run again uncounted, once', async () => {
  using job = await direct({ attempts: 1, 'async-timeout': '3s' })
  const calls = await Promise.all([job.start('good'), job.start('bad')])
  job.orders.set('bad', 'spin')
  await until(() => job.steps.some(({ attempt }) => attempt === '2'), 'a retry runs')
  job.orders.set('good', 'finish')
  const ends = await Promise.all(calls.map(call => waitForResult(fnd, call)))
  const shared = 'Timed out (the event loop was blocked with several calls; not counted)'
  expect(ends.map(({ state, attempts }) => [state, ...attempts.map(one => one.error)])).toEqual([
    ['done', shared, undefined],
    ['failed', shared, 'Timed out'],
  ])
})

test.each(['first', 'first stream'])('the retry of %p waits until it has stopped', async name => {
  using job = await direct({ attempts: 2, 'async-timeout': '1s' })
  // This caller has a longer timeout, and keeps the instance alive.
  const caller = fetch(job.url, { method: 'POST', body: 'caller' })
  await until(() => job.of('caller', 'null').length > 0, 'the caller is served')
  const call = await job.start(name)
  expect(await stateOf(fnd, call, 1.5)).toMatchObject({ state: 'running', attempts: [] })
  job.orders.set('caller', 'finish')
  expect((await caller).status).toBe(200)
  const retry = await until(() => job.of(name, '2')[0], 'the retry runs')
  job.orders.set(name, 'finish')
  expect((await waitForResult(fnd, call)).attempts[0]?.error).toBe('Timed out')
  expect(job.steps.slice(job.steps.indexOf(retry))).not.toContainEqual(job.of(name)[0] as Step)
})

test.each([
  ['with its key', { 'max-instances': 1 }, { 'fnd-key': 'k' }],
  ['under --max-running', { 'max-running': 2 }, {}],
])('the next call %s waits until a cancelled one has stopped', async (_, settings, key) => {
  using job = await direct(settings)
  const first = await job.start('first', key)
  const neighbour = await job.start('neighbour')
  job.orders.set('next', 'finish')
  const next = await enqueue(job.url, 'next', key)
  await fetch(first.location, { method: 'DELETE' })
  expect((await stateOf(fnd, next, 0.4)).state).toBe('waiting')
  expect(await job.callDirectly('caller')).toHaveLength(36)
  job.orders.set('neighbour', 'finish')
  expect(await waitForResult(fnd, neighbour)).toMatchObject({ state: 'done', attempts: [{}] })
  expect((await waitForResult(fnd, next)).state).toBe('done')
  if (!('fnd-key' in key)) return
  const names = job.steps.map(({ name }) => name)
  expect(names.lastIndexOf('first')).toBeLessThan(names.indexOf('next'))
})

test.each([
  ['handler', 'export default () => { throw new Error("no address\\nmore") }'],
  ['node', 'export default async (req, res) => { throw new Error("no address") }'],
  [
    'crash',
    'export default () => new Promise(() => setTimeout(() => { throw Error("no address") }))',
  ],
])('an exception is shown to readers, and not to callers: %s', async (name, source) => {
  const { id, url } = await fnd.deploy(name, { source }, { settings: { attempts: 1 } })
  const call = await enqueue(url, '', { 'fnd-key': Buffer.from('Büro €').toString('latin1') })
  const exception = 'Error: no address'
  expect(await waitForResult(fnd, call)).toMatchObject({ key: 'Büro €', attempts: [{ exception }] })
  const { total } = await fnd.api('GET', `/fnd/v1/history?fn_id=${id}`)
  expect(total.last_exception).toBe(exception)
  for (const open of [call.location, `${call.location}/response`, url]) {
    const response = await fetch(open)
    expect([...response.headers].join() + (await response.text())).not.toMatch(/no address|Büro/)
  }
  const read = async () => (await fnd.request('GET', `/fnd/v1/calls/${call.id}/log`)).text()
  await until(async () => (await read()).includes('index.js'), 'the stack trace is logged')
  expect(await read()).not.toContain('worker.js')
})
