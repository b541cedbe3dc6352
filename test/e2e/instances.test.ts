/** How instances stop, what leaves them running, and what they are given at their start. */
import { describe, expect, setDefaultTimeout, test } from 'bun:test'
import { isAlive } from '../processes.ts'
import { shared } from '../shared.ts'
import { until } from '../until.ts'
import { type Deployed, Fnd, RawConnection, sharedFnd } from './fnd.ts'
import { Gates } from './gates.ts'

setDefaultTimeout(120_000)

const gates = shared(new Gates())
const gate = (name: string) => `fetch('${gates.url}${name}')`

const fnd = sharedFnd()

const get = async (url: string) => (await fetch(url)).text()
const change = (fn: Deployed, fields: object, node = fnd) =>
  node.api('PUT', `/v2/fns/${fn.id}`, fields)
const replace = (fn: Deployed) => change(fn, { config: { VERSION: '2' } })
const pidOf = async (fn: Deployed, node = fnd) =>
  (await node.describe(fn.id)).instances[0]?.pid ?? 0
const exited = (pid: number) => until(() => !isAlive(pid), 'the instance exits')
const logged = (fn: Deployed, text: string, node = fnd) =>
  until(async () => {
    const response = await node.request('GET', `/fnd/v1/fns/${fn.id}/logs`)
    return (await response.text()).includes(text)
  }, `the log says "${text}"`)

const withWork = (name: string) => ({
  source: `export default { fetch(request, env, ctx) {
    ctx.waitUntil(${gate(name)}.then(() => console.log('work done')))
    return new Response('accepted')
  } }`,
})
const withHandler = (handler: string) => ({
  source: `process.on('SIGTERM', ${handler})
    export default { fetch: () => new Response('hello') }`,
})

describe('waitUntil work', () => {
  test.each([
    ['replaced', replace, 1],
    ['idle', (fn: Deployed) => change(fn, { idle_timeout: 1 }), 0],
  ])('is finished by an instance that is %s', async (name, stop, successors) => {
    const fn = await fnd.deploy(name, withWork(name))
    await get(fn.url)
    const pid = await pidOf(fn)
    const open = await gates.reached(name)
    await stop(fn)
    const isDropped = async () => (await fnd.describe(fn.id)).idle === successors
    await until(isDropped, 'the pool drops the instance')
    await Bun.sleep(700)
    open()
    await logged(fn, 'work done')
    await exited(pid)
  })

  test('is cut off and logged when a start needs the memory, or fnd must stop', async () => {
    await using small = await Fnd.start({
      FND_MAX_TOTAL_MEMORY_BYTES: String(512 * 2 ** 20),
      FND_DRAIN_TIMEOUT: '200ms',
    })
    const source = `globalThis.held = Buffer.alloc(160 * 2 ** 20, 1)\n${withWork('never').source}`
    const large = await small.deploy('large', { source }, { memory: 512 })
    const next = await small.deploy('next', withWork('never'), { memory: 512 })
    await get(large.url)
    expect(await get(next.url)).toBe('accepted')
    await logged(large, 'waitUntil tasks (1); another instance needed its memory', small)
    expect(await small.stop()).toBe(0)
    expect(small.logText()).toContain('waitUntil tasks (1); fnd is stopping')
  })
})

describe('after SIGTERM', () => {
  test('a handler has time to finish, and other functions start meanwhile', async () => {
    const handler = `() => ${gate('flush')}.then(() => console.log('flushed'))`
    const fn = await fnd.deploy('flushing', withHandler(handler), {
      settings: { 'stop-timeout': 600 },
    })
    await get(fn.url)
    const pid = await pidOf(fn)
    await replace(fn)
    const open = await gates.reached('flush')
    expect(await get((await fnd.deploy('other', withHandler('() => {}'))).url)).toBe('hello')
    await Bun.sleep(700)
    open()
    await logged(fn, 'flushed')
    await exited(pid)
  })

  test('the current stop timeout applies, and the kill is logged', async () => {
    const fn = await fnd.deploy('stubborn', withHandler('() => setInterval(() => {}, 1000)'))
    await get(fn.url)
    await change(fn, { annotations: { 'fnd.io/stop-timeout': 1 } })
    await replace(fn)
    await logged(fn, 'fnd: killed the instance 1 s after SIGTERM; raise --stop-timeout')
  })

  test('a blocked worker without a handler does not get the stop timeout', async () => {
    const source = `export default { fetch() {
      ${gate('block')}.then(() => { console.log('blocking'); Bun.sleepSync(600_000) })
      return new Response()
    } }`
    const fn = await fnd.deploy('blocked', { source }, { settings: { 'stop-timeout': 600 } })
    await get(fn.url)
    const pid = await pidOf(fn)
    const open = await gates.reached('block')
    open()
    await logged(fn, 'blocking')
    await replace(fn)
    await exited(pid)
  })
})

describe('WebSockets', () => {
  const source = `import { openSync } from 'node:fs'
    export default { fetch(request) {
      if (request.url.endsWith('?leak')) try { for (;;) openSync('/dev/null') } catch {}
      if (request.headers.get('upgrade') !== 'websocket') {
        return new Response(new ReadableStream({ start: stream => stream.enqueue('begun') }))
      }
      const { 1: socket } = new WebSocketPair()
      socket.onmessage = ({ data }) => socket.send(data)
      return new Response(null, { status: 101 })
    } }`

  async function connect({ url }: Deployed) {
    const socket = new WebSocket(url.replace('http', 'ws'))
    const closed = new Promise(resolve => socket.addEventListener('close', e => resolve(e.code)))
    const next = (type: string) =>
      Promise.race([
        closed,
        new Promise(resolve => socket.addEventListener(type, () => resolve(type))),
      ])
    expect(await next('open')).toBe('open')
    const ping = () => {
      socket.send('ping')
      return next('message')
    }
    return { socket, closed, ping }
  }

  test('outlive changed limits, annotations, and a stream that times out', async () => {
    const fn = await fnd.deploy('room', { source }, { settings: { concurrency: 10 } })
    const { socket, ping } = await connect(fn)
    const annotations = { 'fnd.io/max-instances': 1, 'fnd.io/attempts': 9, team: 'chat' }
    await change(fn, { timeout: 2, idle_timeout: 60, annotations })
    await fnd.api('PUT', `/v2/apps/${fn.appId}`, { annotations: { owner: 'sales' } })
    using stream = new RawConnection(fnd.port)
    stream.send('GET /t/e2e/room HTTP/1.1\r\nhost: f\r\n\r\n')
    expect(await stream.read(undefined, 60_000)).toContain('begun')
    await Bun.sleep(200)
    expect(await ping()).toBe('message')
    socket.close()
  })

  test('reconnect from the instances beyond a lowered maximum', async () => {
    const fn = await fnd.deploy('rooms', { source }, { settings: { concurrency: 1 } })
    const [first, second] = [await connect(fn), await connect(fn)]
    await change(fn, { annotations: { 'fnd.io/max-instances': 1 } })
    expect([await second.closed, await first.ping()]).toEqual([1012, 'message'])
    first.socket.close()
  })

  test('fit the open-file limit, which is reported when it is reached', async () => {
    const settings = { concurrency: 400, 'max-instances': 1 }
    const fn = await fnd.deploy('hall', { source }, { settings })
    const all = []
    for (let count = 0; count < 360; count++) all.push(await connect(fn))
    const abort = new AbortController()
    await fetch(`${fn.url}?leak`, abort)
    // The runtime may close a few files of its own meanwhile.
    const hanging = Array.from({ length: 20 }, () => fetch(fn.url, abort).catch(() => undefined))
    await logged(fn, 'fnd: the instance has reached its limit of 1400 open files')
    abort.abort()
    await Promise.all(hanging)
    for (const { socket } of all) socket.close()
  })
})

describe("fnd's address", () => {
  const reply = 'request => new Response(request.url + " " + process.env.FND_URL)'
  const invoke = async (fn: Deployed) => (await fetch(fn.invokeUrl, { method: 'POST' })).text()

  test('is in FND_URL, and in the URL of a call without a trigger', async () => {
    const handler = await fnd.deploy('handler', { source: `export default { fetch: ${reply} }` })
    expect(await invoke(handler)).toBe(`${handler.invokeUrl} ${fnd.url}`)
    const server = await fnd.deploy('server', { source: `Bun.serve({ fetch: ${reply} })` })
    expect(await invoke(server)).toBe(`${fnd.url}/ ${fnd.url}`)
  })

  test('gives way to the config', async () => {
    const source = `export default { fetch: ${reply} }`
    const fn = await fnd.deploy('own', { source }, { config: { FND_URL: 'mine' } })
    expect(await invoke(fn)).toBe(`http://localhost/invoke/${fn.id} mine`)
  })
})
