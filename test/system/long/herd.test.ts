/** Bursts of calls, and their effect on instances: scaling, retirement and eviction. */

import { describe, expect, test } from 'bun:test'
import { availableParallelism } from 'node:os'
import { mainThread } from '../../../src/exec/process/proc.ts'
import { Fnd, sharedFnd } from '../../e2e/fnd.ts'
import { isAlive } from '../../processes.ts'
import { until } from '../../until.ts'

const fnd = sharedFnd()

const hello = (text: string) => ({
  source: `export default { fetch() { return new Response('${text}') } }`,
})

/** Responds after `ms` with the peak number of concurrent calls in its instance. */
const sleeper = (ms: number) => ({
  source: `
    let running = 0
    let most = 0
    const name = crypto.randomUUID()
    export default { async fetch() {
      running += 1
      most = Math.max(most, running)
      await Bun.sleep(${ms})
      running -= 1
      return Response.json({ name, most })
    } }`,
})

interface SleeperResult {
  readonly name: string
  readonly most: number
}

async function callMany<T>(url: string, count: number, read: (r: Response) => Promise<T>) {
  const responses = await Promise.all(
    Array.from({ length: count }, async () => {
      const response = await fetch(url)
      const body = await read(response)
      return { status: response.status, body }
    }),
  )
  return responses
}

const readSleeperResult = (response: Response) => response.json() as Promise<SleeperResult>

describe('a burst', () => {
  test('of 1,000 first calls starts no more instances than it needs', async () => {
    const fn = await fnd.deploy('hello', hello('hi'))
    const before = await fnd.currentMetric('fnd_pool_starts_total')
    const responses = await callMany(fn.url, 1000, response => response.text())
    expect(responses.filter(({ status, body }) => status === 200 && body === 'hi')).toHaveLength(
      1000,
    )
    const started = (await fnd.currentMetric('fnd_pool_starts_total')) - before
    console.log(`1,000 first calls started ${started} instances`)
    expect(started).toBeGreaterThan(0)
    expect(started).toBeLessThanOrEqual(2 * availableParallelism())
  })

  test('of slow calls gets more instances, and none exceeds its concurrency', async () => {
    const fn = await fnd.deploy('sleeper', sleeper(300), { settings: { concurrency: 5 } })
    // On a saturated host, only a backlog of ten seconds gets another instance.
    const responses = await callMany(fn.url, 250, readSleeperResult)
    expect(responses.every(({ status }) => status === 200)).toBe(true)
    expect(Math.max(...responses.map(({ body }) => body.most))).toBeLessThanOrEqual(5)
    expect(new Set(responses.map(({ body }) => body.name)).size).toBeGreaterThan(1)
  })

  test('of calls never overlaps in an instance with concurrency 1', async () => {
    const fn = await fnd.deploy('single', sleeper(20))
    const responses = await callMany(fn.url, 60, readSleeperResult)
    expect(responses.every(({ status, body }) => status === 200 && body.most === 1)).toBe(true)
  })
})

describe('instances', () => {
  test('start before any call with a minimum of two, and are replaced if killed', async () => {
    const fn = await fnd.deploy('two', hello('two'), { settings: { 'min-instances': 2 } })
    const pids = async () => (await fnd.describe(fn.id)).instances.map(({ pid }) => pid)
    await until(async () => (await pids()).length === 2, 'two instances run')
    const [victim = 0, other = 0] = await pids()
    process.kill(victim, 'SIGKILL')
    await until(async () => {
      const now = await pids()
      return now.length === 2 && !now.includes(victim)
    }, 'the killed instance is replaced')
    expect(await pids()).toContain(other)
    const last = await pids()
    await fnd.api('DELETE', `/v2/fns/${fn.id}`)
    await until(() => last.every(pid => !isAlive(pid)), 'the processes exit with their function')
  })

  test('of other functions are evicted, longest idle first, but never busy ones', async () => {
    await using small = await Fnd.start({
      FND_MAX_TOTAL_MEMORY_BYTES: String(400 * 1024 * 1024),
    })
    const code = sleeper(0)
    const first = await small.deploy('first', code)
    const second = await small.deploy('second', code)
    const third = await small.deploy('third', code)
    const fourth = await small.deploy('fourth', sleeper(3000))
    for (const fn of [first, second, third]) await (await fetch(fn.url)).text()
    expect(await (await fetch(fourth.url)).json()).toMatchObject({ most: 1 })
    expect((await small.describe(first.id)).instances).toHaveLength(0)
    expect((await small.describe(second.id)).instances).toHaveLength(1)
    expect((await small.describe(third.id)).instances).toHaveLength(1)
    expect(await small.currentMetric('fn_container_evictions')).toBe(1)
    const busy = fetch(fourth.url)
    await until(async () => (await small.describe(fourth.id)).busy === 1, 'the instance is busy')
    await (await fetch(first.url)).text()
    expect((await busy).status).toBe(200)
    expect((await small.describe(second.id)).instances).toHaveLength(0)
  })
})

describe('a change under load', () => {
  /** Calls continuously from `count` callers, and collects every response in order. */
  function hammer(url: string, count: number) {
    const responses: { status: number; text: string }[] = []
    let isOn = true
    const callers = Array.from({ length: count }, async () => {
      while (isOn) {
        const response = await fetch(url)
        responses.push({ status: response.status, text: await response.text() })
      }
    })
    const stop = async () => {
      isOn = false
      await Promise.all(callers)
      return responses
    }
    return { responses, stop }
  }

  const update = async (id: string, code: Parameters<Fnd['upload']>[0]) =>
    fnd.api('PUT', `/v2/fns/${id}`, { image: await fnd.upload(code) })

  test('of the code fails no call, and the new code is served from then on', async () => {
    const fn = await fnd.deploy('changing', hello('v1'), { settings: { concurrency: 10 } })
    const load = hammer(fn.url, 50)
    await until(() => load.responses.length > 200, 'calls run')
    const old = (await fnd.describe(fn.id)).instances.map(({ pid }) => pid)
    for (const version of ['v2', 'v3', 'v4']) {
      await update(fn.id, hello(version))
      // A call made after the change was acknowledged gets the new code.
      expect(await (await fetch(fn.url)).text()).toBe(version)
      const count = load.responses.length
      await until(() => load.responses.length > count + 200, 'calls run')
    }
    const responses = await load.stop()
    expect(responses.filter(({ status }) => status !== 200)).toEqual([])
    expect(responses.at(-1)?.text).toBe('v4')
    await until(() => old.every(pid => !isAlive(pid)), 'the old instances exit')
  })

  test('of the configuration fails no call and takes effect', async () => {
    const source = 'export default { fetch() { return new Response(process.env.COLOUR ?? "") } }'
    const fn = await fnd.deploy('coloured', { source }, { config: { COLOUR: 'red' } })
    const load = hammer(fn.url, 10)
    await until(() => load.responses.length > 50, 'calls run')
    await fnd.api('PUT', `/v2/fns/${fn.id}`, { config: { COLOUR: 'blue' } })
    expect(await (await fetch(fn.url)).text()).toBe('blue')
    await fnd.api('PUT', `/v2/apps/${fn.appId}`, { config: { OTHER: '1' } })
    const responses = await load.stop()
    expect(responses.filter(({ status }) => status !== 200)).toEqual([])
  })

  test('that deletes the function lets its calls finish, then gives 404', async () => {
    const fn = await fnd.deploy('doomed', sleeper(4000))
    const running = Array.from({ length: 3 }, () => fetch(fn.url))
    await until(async () => {
      const { busy, waiting } = await fnd.describe(fn.id)
      return busy > 0 && busy + waiting === running.length
    }, 'the calls have arrived')
    const pids = (await fnd.describe(fn.id)).instances.map(({ pid }) => pid)
    await fnd.api('DELETE', `/v2/fns/${fn.id}`)
    expect((await fetch(fn.url)).status).toBe(404)
    expect((await fetch(fn.invokeUrl, { method: 'POST' })).status).toBe(404)
    for (const response of await Promise.all(running)) expect(response.status).toBe(200)
    await until(() => pids.every(pid => !isAlive(pid)), 'the processes exit')
  })
})

test('a call completes while another call of its function spins forever', async () => {
  const source = `export default input => { while (input === 'spin'); return 'done' }`
  const fn = await fnd.deploy('spinner', { source }, { settings: { concurrency: 100 } })
  const request = (body: string) => fetch(fn.url, { method: 'POST', body })
  await request('')
  const pid = (await fnd.describe(fn.id)).instances[0]?.pid ?? Number.NaN
  const { cpuMs } = mainThread(pid)
  const spinning = request('spin')
  await until(() => mainThread(pid).cpuMs > cpuMs + 500, 'the spinning call runs')
  expect(await (await request('')).text()).toBe('done')
  process.kill(pid, 'SIGKILL')
  expect((await spinning).status).toBe(502)
})
