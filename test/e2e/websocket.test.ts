/**
 * The lifecycle of a WebSocket: handshake, limits, and closing by either side, a deploy or a node.
 */

import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from 'bun:test'
import { LocalCluster } from '../cluster-e2e/local-cluster.ts'
import { until } from '../until.ts'
import { type Deployed, Fnd, header, parseRawResponse, RawConnection } from './fnd.ts'

setDefaultTimeout(120_000)

const source = `
  let lastClose
  export default { fetch(request, env) {
    if (request.headers.get('upgrade') !== 'websocket') return new Response(lastClose)
    if (request.url.endsWith('?stranger')) return new Response('no entry', { status: 403 })
    const { 1: socket } = new WebSocketPair()
    socket.send('version ' + (env.VERSION ?? 1))
    socket.onclose = ({ code, reason }) => { lastClose = code + ' ' + reason }
    socket.onmessage = ({ data }) => {
      if (data === 'close') socket.close(4001, 'as asked')
      else if (data === 'crash') process.exit(1)
      else socket.send(data === 'too much' ? new Uint8Array(2 ** 24 + 1) : data)
    }
    const headers = [['set-cookie', 'a=1'], ['set-cookie', 'b=2']]
    if (request.url.endsWith('?pick')) headers.push(['sec-websocket-protocol', 'second'])
    return new Response(null, { status: 101, headers })
  } }`
const fields = { memory: 512, settings: { concurrency: 100 } }

/** Resolves when the function's greeting has arrived. */
async function connect(url: string) {
  const socket = new WebSocket(url.replace('http', 'ws'))
  const closed = new Promise<string>(resolve => {
    socket.onclose = ({ code, reason }) => resolve(`${code} ${reason}`)
  })
  const next = () =>
    new Promise<unknown>(resolve => {
      socket.onmessage = ({ data }) => resolve(data)
      void closed.then(resolve)
    })
  const roundTrip = (data: string | Uint8Array<ArrayBuffer>) => {
    socket.send(data)
    return next()
  }
  return { socket, closed, roundTrip, greeting: await next() }
}

const restart = '1012 service restart'

describe.each([
  ['one node', {}],
  [
    'with limits and CORS',
    { FND_HTTP_IDLE_TIMEOUT: '60', FND_CORS_ORIGINS: '*', FND_MAX_RESPONSE_SIZE: '1000' },
  ],
])('%s', (_, env) => {
  let fnd: Fnd
  let fn: Deployed
  beforeAll(async () => {
    fnd = await Fnd.start(env)
    fn = await fnd.deploy('live', { source }, fields)
  })
  afterAll(() => fnd[Symbol.asyncDispose]())

  async function handshake(path: string, version = 13) {
    using connection = new RawConnection(fnd.port)
    connection.send(
      `GET /t/e2e/${path} HTTP/1.1\r\nHost: localhost\r\nOrigin: http://localhost\r\n` +
        'Connection: keep-alive, Upgrade\r\nUpgrade: WebSocket\r\n' +
        `Sec-WebSocket-Version: ${version}\r\nSec-WebSocket-Key: ${'A'.repeat(22)}==\r\n` +
        'Sec-WebSocket-Protocol: first, second\r\n\r\n',
    )
    return parseRawResponse(await connection.read(/\r\n\r\n./s))
  }

  test('the function decides on the handshake, its subprotocol and its cookies', async () => {
    const valuesOf = async (path: string, name: string) =>
      (await handshake(path)).headers.filter(([own]) => own === name).map(([, value]) => value)
    expect(await valuesOf('live?pick', 'sec-websocket-protocol')).toEqual(['second'])
    expect(await valuesOf('live', 'sec-websocket-protocol')).toEqual([])
    expect(await valuesOf('live', 'set-cookie')).toEqual(['a=1', 'b=2'])
    expect(await handshake('live?stranger')).toMatchObject({ status: 403, body: 'no entry' })
    expect((await handshake('nothing')).status).toBe(404)
    const old = await handshake('live', 8)
    expect([old.status, header(old, 'sec-websocket-version')]).toEqual([400, '13'])
  })

  test('a function without WebSockets treats a handshake as a GET', async () => {
    const fdk = `Bun.serve({ unix: process.env.FN_LISTENER.slice(5), fetch: async request =>
      new Response(request.headers.get('fn-http-method') + await request.text()) })`
    await fnd.deploy('fdk', { source: fdk })
    expect(await handshake('fdk')).toMatchObject({ status: 200, body: 'GET' })
  })

  test('messages of up to 16 MiB pass', async () => {
    const { roundTrip } = await connect(fn.url)
    for (const size of [0, 126, 65_536, 2 ** 24]) {
      const bytes = Buffer.alloc(size, 'abcdefg')
      expect(bytes.equals((await roundTrip(bytes)) as Buffer)).toBe(true)
    }
    expect(await roundTrip('too much')).toStartWith('1009')
  })

  test('each side learns how the other closed, and the slot is released', async () => {
    const waitForText = (text: string) =>
      until(async () => (await (await fetch(fn.url)).text()) === text)
    expect(await (await connect(fn.url)).roundTrip('crash')).toStartWith('1011')
    await fnd.api('PUT', `/v2/fns/${fn.id}`, { annotations: { 'fnd.io/max-instances': 1 } })
    expect(await (await connect(fn.url)).roundTrip('close')).toBe('4001 as asked')
    const [polite, lost] = [await connect(fn.url), await connect(fn.url)]
    polite.socket.close(4002, 'bye')
    await waitForText('4002 bye')
    lost.socket.terminate()
    await waitForText('1001 ')
    await until(async () => (await fnd.describe(fn.id)).busy === 0)
  })

  test('a connection outlives the timeouts, but not a deploy or its node', async () => {
    await using own = await Fnd.start(env)
    const live = await own.deploy('live', { source }, fields)
    const old = await connect(live.url)
    const change = { config: { VERSION: '2' }, timeout: 2, idle_timeout: 1 }
    await own.api('PUT', `/v2/fns/${live.id}`, change)
    expect(await old.closed).toBe(restart)
    const { greeting, roundTrip, closed } = await connect(live.url)
    await Bun.sleep(2200)
    expect([greeting, await roundTrip('still')]).toEqual(['version 2', 'still'])
    expect([await own.stop(), await closed]).toEqual([0, restart])
  })
})

test('a function that does not read applies backpressure and loses nothing', async () => {
  await using fnd = await Fnd.start()
  const fn = await fnd.deploy('live', { source }, fields)
  const { socket } = await connect(fn.url)
  const pid = (await fnd.describe(fn.id)).instances[0]?.pid ?? Number.NaN
  let echoes = 0
  socket.onmessage = () => {
    echoes += 1
  }
  process.kill(pid, 'SIGSTOP')
  for (let i = 0; i < 100; i++) socket.send(new Uint8Array(2 ** 20))
  await Bun.sleep(1000)
  expect(socket.bufferedAmount).toBeGreaterThan(50 * 2 ** 20)
  process.kill(pid, 'SIGCONT')
  await until(() => echoes === 100, 'all echoes have arrived', 60_000)
})

test("any node relays, and callers reconnect when the function's node stops", async () => {
  await using cluster = await LocalCluster.start(3)
  const fn = await cluster.node(0).deploy('live', { source }, fields)
  await cluster.waitUntilConverged()
  const urlAt = (node: Fnd) => `${node.url}/t/e2e/live`
  const runningOn = async (node: Fnd): Promise<number> => {
    const { items, seen_by } = await node.api('GET', `/fnd/v1/fns/${fn.id}/route`)
    return items.find(({ id }: { id: number }) => id === seen_by.id).running
  }
  const hosts = async () => {
    const counts = await Promise.all(cluster.nodes.map(runningOn))
    return cluster.nodes.filter((_, at) => counts[at] !== 0)
  }
  const first = await connect(fn.url)
  const [drained = cluster.node(0)] = await hosts()
  const { id } = (await drained.api('GET', `/fnd/v1/fns/${fn.id}/route`)).seen_by
  await drained.api('POST', `/fnd/v1/nodes/${id}/drain`)
  expect(await first.closed).toBe(restart)

  expect(await (await connect(urlAt(drained))).roundTrip('close')).toBe('4001 as asked')
  await until(async () => (await hosts()).length === 0)
  const relayed = await connect(urlAt(drained))
  const long = 'abcdefg'.repeat(500_000)
  expect((await relayed.roundTrip(long)) === long).toBe(true)
  const [host = drained] = await hosts()
  expect(host.url).not.toBe(drained.url)
  await host.stop('SIGKILL')
  expect(await relayed.closed).toBe(restart)
  expect((await connect(urlAt(drained))).greeting).toBe('version 1')
})
