import { afterEach, describe, expect, test } from 'bun:test'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { FndError } from '../../../src/base/errors.ts'
import { createCa } from '../../../src/cluster/join/certificates.ts'
import { connectTls } from '../../../src/cluster/link/transport.ts'
import { failureOf } from '../../failures.ts'
import { until } from '../../until.ts'
import {
  credentialsOf,
  introduce,
  isConnectedToAll,
  messageTo,
  startCluster,
  startPeer,
  stopAll,
  type TestPeer,
} from '../harness.ts'

let running: readonly TestPeer[] = []

afterEach(() => {
  stopAll(running)
  running = []
})

type Pair = readonly [TestPeer, TestPeer]

async function pair(settings: Parameters<typeof startCluster>[1] = {}): Promise<Pair> {
  const { all } = await startCluster(2, settings)
  running = all
  return all as unknown as Pair
}

describe('messages', () => {
  test('arrive in order when a thousand are sent', async () => {
    const [first, second] = await pair()
    for (let index = 1; index <= 1000; index++) {
      first.peers.send([messageTo(2, index)])
      if (index % 7 === 0) await Bun.sleep(0)
    }
    await until(() => second.received.length === 1000)
    expect(second.received.map(({ message }) => message.index)).toEqual(
      Array.from({ length: 1000 }, (_, at) => at + 1),
    )
    expect(second.received[41]).toEqual({ from: 1, message: messageTo(2, 42) })
  })

  test('peer states report the connection and its round-trip time', async () => {
    const [first] = await pair()
    await until(() => first.peers.states()[0]?.rttMs !== undefined)
    const [state] = first.peers.states()
    expect(state?.isConnected).toBe(true)
    expect(state?.version).toBe('0.1.0')
    expect(Math.abs(state?.skewMs ?? 1e9)).toBeLessThan(5000)
  })
})

describe('calls', () => {
  const calls = {
    echo: async ({ from, head }: { from: number; head: unknown }, body: Uint8Array) => ({
      head: { from, head },
      body: new Uint8Array(body),
    }),
    fail: async () => {
      throw new FndError('app-not-found', { detail: 'shop', field: 'app' })
    },
  }

  test("go on when only Raft's connection stalls, as it may after a partition", async () => {
    const release = Promise.withResolvers<{ head: string }>()
    const handlers = { calls: { ...calls, held: () => release.promise } }
    const authority = await createCa('test', Date.now())
    const first = await startPeer({ authority, nodeId: 1 })
    const second = await startPeer({ authority, nodeId: 2, handlers })
    running = [first, second]
    const sockets: Socket[] = []
    const proxy = createServer(near => {
      const far = connect(second.peers.port, '127.0.0.1')
      for (const socket of [near, far]) sockets.push(socket.on('error', () => undefined))
      near.pipe(far).pipe(near)
    })
    using cleanup = new DisposableStack()
    cleanup.defer(() => void proxy.close())
    await once(proxy.listen(0, '127.0.0.1'), 'listening')
    const { port } = proxy.address() as AddressInfo
    first.peers.setMembers([{ id: 2, address: `127.0.0.1:${port}` }])
    await until(() => isConnectedToAll(first))

    const held = first.peers.call(2, 'held', {}, { timeoutMs: 60_000 }).catch(String)
    // The first connection is Raft's.
    sockets[0]?.unpipe()
    await until(async () => {
      await first.peers.call(2, 'echo', {})
      return first.problems.length > 0
    }, 'the stall is noticed')
    release.resolve({ head: 'done' })
    expect(await held).toMatchObject({ head: 'done' })
  })

  test('carry a head and a body in both directions', async () => {
    const [first] = await pair({ handlers: { calls } })
    const body = crypto.getRandomValues(new Uint8Array(60_000))
    const response = await first.peers.call(2, 'echo', { x: [1, 'ü'] }, { body })
    expect(response.head).toEqual({ from: 1, head: { x: [1, 'ü'] } })
    expect(Buffer.compare(response.body, body)).toBe(0)
  })

  test('an error is passed to the caller unchanged', async () => {
    const [first] = await pair({ handlers: { calls } })
    const error = await failureOf(first.peers.call(2, 'fail', {}))
    expect([error.code, error.detail, error.field]).toEqual(['app-not-found', 'shop', 'app'])
  })
})

describe('a disconnected peer', () => {
  test('is reported, and is found again at another address', async () => {
    const { ca, all } = await startCluster(2)
    const [first, second] = all as unknown as Pair
    running = [first]
    second.peers.stop()
    await until(() => first.peers.states()[0]?.isConnected === false)
    await until(() => first.unreachable.includes(2))
    first.peers.send([messageTo(2, 1)])
    expect(first.peers.states()[0]?.dropped).toBeGreaterThan(0)
    const again = await startPeer({ authority: ca, nodeId: 2 })
    running = [first, again]
    // The restarted node dials the first, which learns the new address from its hello.
    again.peers.setMembers([{ id: 1, address: first.peers.address }])
    await until(() => first.peers.states()[0]?.isConnected === true)
    expect(first.peers.states()[0]?.address).toBe(again.peers.address)
    first.peers.send([messageTo(2, 2)])
    await until(() => again.received.length === 1)
    expect(first.problems[0]?.nodeId).toBe(2)
  })

  test('fails calls with errors that say whether they may have been sent', async () => {
    let isCalled = false
    const calls = {
      hang: () => {
        isCalled = true
        return new Promise<never>(() => undefined)
      },
    }
    const [first, second] = await pair({ handlers: { calls } })
    const cut = first.peers.call(2, 'hang', {})
    await until(() => isCalled)
    // The connection is open by now, so this call is sent before it can time out.
    const late = await failureOf(first.peers.call(2, 'hang', {}, { timeoutMs: 50 }))
    expect(late.code).toBe('peer-outcome-unknown')
    second.peers.stop()
    expect((await failureOf(cut)).code).toBe('peer-outcome-unknown')
    const after = await failureOf(first.peers.call(2, 'hang', {}))
    expect(after.code).toBe('peer-unreachable')
    expect(after.retryAfterS).toBe(1)
    expect(after.message).toContain('node 2: connection refused')
    expect((await failureOf(first.peers.call(9, 'hang', {}))).message).toContain('not a member')
  })

  test('is ignored once it was removed', async () => {
    const [first, second] = await pair()
    first.peers.setMembers([])
    await until(() => second.unreachable.includes(1))
    second.peers.send([messageTo(1, 1)])
    expect(first.peers.states()).toEqual([])
    expect(first.received).toEqual([])
  })
})

test('a member that is first known from its hello gets responses', async () => {
  const { ca, all } = await startCluster(1)
  const [second, first] = [await startPeer({ authority: ca, nodeId: 2 }), all[0] as TestPeer]
  const discovered = await startPeer({
    authority: ca,
    nodeId: 3,
    events: { hello: (id, { address }) => discovered.peers.setMembers([{ id, address }]) },
  })
  running = [first, second, discovered]
  second.peers.setMembers([{ id: 3, address: discovered.peers.address }])
  await until(() =>
    discovered.peers.states().some(({ id, isConnected }) => id === 2 && isConnected),
  )
  expect(discovered.peers.states()[0]?.lastReceivedMs).toBeGreaterThan(0)
  discovered.peers.send([messageTo(2, 1)])
  await until(() => second.received.length === 1)
})

describe('calls in edge cases', () => {
  const calls = {
    echo: async (_call: unknown, body: Uint8Array) => ({ head: null, body: new Uint8Array(body) }),
    bug: async () => {
      throw new TypeError('a bug')
    },
  }

  test('succeed when large, concurrent and in both directions', async () => {
    const [first, second] = await pair({ handlers: { calls } })
    const body = new Uint8Array(40 * 1024 * 1024).fill(7)
    const large = await first.peers.call(2, 'echo', {}, { body, timeoutMs: 60_000 })
    expect(Buffer.compare(large.body, body)).toBe(0)
    const responses = await Promise.all(
      Array.from({ length: 500 }, (_, at) => {
        const [from, to] = at % 2 === 0 ? ([first, 2] as const) : ([second, 1] as const)
        return from.peers.call(to, 'echo', {}, { body: new Uint8Array([at & 255]) })
      }),
    )
    expect(responses.map(response => response.body[0])).toEqual(
      Array.from({ length: 500 }, (_, at) => at & 255),
    )
  })

  test('start in the order sent, whatever their size', async () => {
    const started: number[] = []
    const note = async (_call: unknown, body: Uint8Array) => ({ head: started.push(body.length) })
    const [first] = await pair({ handlers: { calls: { note } } })
    const sizes = [1, 3_000_000, 2, 100_000, 3]
    const send = (size: number) => first.peers.call(2, 'note', {}, { body: new Uint8Array(size) })
    await Promise.all(sizes.map(send))
    expect(started).toEqual(sizes)
  })

  test('can be retried while the node has not registered its methods', async () => {
    const [first] = await pair({ handlers: { calls, isStarting: true } })
    for (const kind of ['call', 'download'] as const) {
      const failure = await failureOf(first.peers[kind](2, 'queue.commit', {}))
      expect([failure.code, failure.status]).toEqual(['peer-unreachable', 503])
    }
  })

  test('get an error response for unknown methods and handler bugs', async () => {
    const [first, second] = await pair({ handlers: { calls } })
    const unknown = await failureOf(first.peers.call(2, 'toString', {}))
    expect([unknown.code, unknown.detail]).toEqual(['peer-method-unknown', 'toString'])
    expect((await failureOf(first.peers.call(2, 'bug', {}))).code).toBe('internal')
    expect(second.bugs.map(String)).toEqual(['TypeError: a bug'])
  })
})

test('clock skew is reported once, and shown in the peer state', async () => {
  const { ca, all } = await startCluster(1)
  const second = await startPeer({ authority: ca, nodeId: 2, wallMs: () => Date.now() + 60_000 })
  const first = all[0] as TestPeer
  running = [first, second]
  introduce(running)
  await until(() => running.every(isConnectedToAll))
  await until(() => first.skews.length === 1 && second.skews.length === 1)
  expect(Math.round((first.skews[0] ?? 0) / 10_000)).toBe(6)
  expect(Math.round((second.peers.states()[0]?.skewMs ?? 0) / 10_000)).toBe(-6)
})

test('messages and calls continue while certificates are replaced', async () => {
  const calls = { ping: async () => ({ head: 'pong' }) }
  const { ca, all } = await startCluster(2, { handlers: { calls } })
  const [first, second] = all as unknown as Pair
  running = [first, second]
  let sent = 0
  const certificateSeen = async () => {
    const credentials = await credentialsOf(ca, 'test', 1)
    const options = { host: '127.0.0.1', port: second.peers.port, credentials, timeoutMs: 5000 }
    const outcome = await connectTls({ ...options, check: () => undefined })
    if (!outcome.ok) throw new Error(outcome.reason)
    const { peerCertificate } = outcome.link
    outcome.link.destroy()
    return peerCertificate?.toString()
  }
  const shown: (string | undefined)[] = [await certificateSeen()]
  for (let round = 0; round < 5; round++) {
    const renewal = credentialsOf(ca, 'test', 2).then(credentials =>
      second.peers.renew(credentials),
    )
    for (let burst = 0; burst < 20; burst++) {
      first.peers.send([messageTo(2, ++sent)])
      expect((await first.peers.call(2, 'ping', {})).head).toBe('pong')
    }
    await renewal
    shown.push(await certificateSeen())
  }
  await until(() => second.received.length === sent)
  expect(new Set(shown).size).toBe(6)
  expect([...first.unreachable, ...second.unreachable]).toEqual([])
  expect(first.peers.states()[0]?.dropped).toBe(0)
  // New connections use the new certificates, in both directions.
  second.peers.setMembers([])
  introduce(running)
  await until(() => running.every(isConnectedToAll))
})
