import { expect, test } from 'bun:test'
import { CallTimeline } from '../../src/exec/calls/call.ts'
import { encodeCallHead, parseCallHead } from '../../src/lb/call-wire.ts'
import type { FnRoute } from '../../src/store/state/state.ts'
import { until } from '../until.ts'
import { type Handler, TestCluster, type TestNode } from './test-node.ts'

const where: Handler = (_request, node) => new Response(`${node}`)

/** Calls each node in turn, and returns the nodes on which the calls ran. */
async function ranOn({ nodes }: TestCluster, fnId = 'f', rounds = 3): Promise<Set<string>> {
  const seen = new Set<string>()
  for (let round = 0; round < rounds; round += 1) {
    for (const node of nodes) seen.add((await node.call(fnId)).text)
  }
  return seen
}

function knowsWarm({ balancing, routes }: TestNode): boolean {
  return balancing.balancer.explain(routes.get('f') as FnRoute).decision?.why === 'warm'
}

/** Starts `f` on its home node. */
async function warmOne(cluster: TestCluster) {
  const home = cluster.node(Number((await cluster.node(1).call('f')).text))
  const other = cluster.node(home.id === 1 ? 2 : 1)
  await until(() => knowsWarm(other))
  return { home, other }
}

test('a call runs where the function is warm, whichever node receives it', async () => {
  await using cluster = await TestCluster.start(3, { handler: where })
  for (let at = 0; at < 10; at += 1) cluster.define(`f${at}`)
  for (let at = 0; at < 10; at += 1) expect((await ranOn(cluster, `f${at}`)).size).toBe(1)
  expect(cluster.starts).toBe(10)
  // The home nodes of functions are spread over all nodes.
  expect(cluster.nodes.every(({ driver }) => driver.starts > 0)).toBe(true)
})

test('functions with the same home that start at once each get a node with memory', async () => {
  await using cluster = await TestCluster.start(3, { handler: where, memoryMbMax: 200 })
  const { balancing, routes } = cluster.node(1)
  for (let at = 0; at < 30; at += 1) cluster.define(`f${at}`)
  const homeOf = (id: string) => balancing.balancer.explain(routes.get(id) as FnRoute).decision?.to
  const ids = [...routes.keys()].filter(id => homeOf(id) === 1)
  const responses = await Promise.all(cluster.nodes.map((node, at) => node.call(ids[at] ?? '')))
  expect(responses.map(({ text }) => text).sort()).toEqual(['1', '2', '3'])
})

test('a forwarded call keeps its id, its headers and its body', async () => {
  const handler: Handler = async (request, node) =>
    Response.json({
      node,
      id: request.headers.get('fn-call-id'),
      own: request.headers.get('x-own'),
      body: await request.text(),
    })
  await using cluster = await TestCluster.start(2, { handler })
  await cluster.node(1).call('f')
  const [home = ''] = (await ranOn(cluster)).values()
  const other = cluster.node(JSON.parse(home).node === 1 ? 2 : 1)
  const body = Buffer.from('grüße')
  const { call, text } = await other.call('f', { headers: 'x-own: a\r\n', body })
  expect(JSON.parse(text)).toMatchObject({ id: call.id, own: 'a', body: 'grüße' })
  const phases = call.phases(call.respondedMs)
  expect(phases.wayMs).toBeGreaterThan(0)
})

test('bodies of any size pass both ways', async () => {
  const handler: Handler = request => new Response(request.body)
  await using cluster = await TestCluster.start(2, { handler })
  await cluster.node(1).call('f')
  const bytes = 30_000_000
  const chunk = new Uint8Array(100_000).fill(97)
  for (const node of cluster.nodes) {
    let left = bytes
    const body = new ReadableStream<Uint8Array>({
      pull(controller) {
        left -= chunk.length
        controller.enqueue(chunk.slice())
        if (left === 0) controller.close()
      },
    })
    const { text, error } = await node.call('f', { body })
    expect([text.length, error]).toEqual([bytes, undefined])
  }
})

test("a function's failure is returned, and the call is not retried", async () => {
  let calls = 0
  const handler: Handler = () => {
    calls += 1
    return new Response('no', { status: 502 })
  }
  await using cluster = await TestCluster.start(2, { handler })
  for (const node of cluster.nodes) {
    expect((await node.call('f')).error?.code).toBe('function-failed')
  }
  expect(calls).toBe(2)
})

test('a node that does not know the version yet refuses, and another runs it', async () => {
  await using cluster = await TestCluster.start(2, { handler: where })
  await ranOn(cluster)
  const home = cluster.nodes.find(({ driver }) => driver.starts > 0)
  const other = cluster.nodes.find(node => node !== home)
  if (home === undefined || other === undefined) throw new Error('one of two is the home')
  cluster.define('f', 2000, [other])
  expect((await other.call('f')).text).toBe(`${other.id}`)
  cluster.define('f', 2000, [home])
  expect((await home.call('f')).error).toBeUndefined()
})

test('a call that waits for a start returns to a node that has caught up', async () => {
  await using cluster = await TestCluster.start(2, { handler: where, waitMs: 30_000 })
  const { home, other } = await warmOne(cluster)
  other.driver.startGate = Promise.withResolvers()
  cluster.define('f', 2000, [other])
  const waiting = other.call('f')
  await until(() => other.driver.starts > 0)
  cluster.define('f', 2000, [home])
  home.invocations.prewarm(home.routes.get('f') as FnRoute, 1)
  const { text } = await waiting
  other.driver.startGate.resolve()
  expect(text).toBe(`${home.id}`)
})

test('when a node is lost, its started calls fail and waiting ones run elsewhere', async () => {
  let hasBegun = false
  const handler: Handler = async (request, node) => {
    if (request.headers.has('x-slow')) {
      hasBegun = true
      await new Promise(() => undefined)
    }
    return new Response(`${node}`)
  }
  await using cluster = await TestCluster.start(2, { handler, memoryMbMax: 128 })
  const { home, other } = await warmOne(cluster)
  const begun = other.call('f', { headers: 'x-slow: 1\r\n' })
  await until(() => hasBegun)
  const waiting = other.call('f')
  await Bun.sleep(20)
  home.peer.peers.stop()
  expect((await waiting).text).toBe(`${other.id}`)
  expect((await begun).error?.code).toBe('node-lost')
})

test('a function runs on when its caller disconnects from another node', async () => {
  const gate = Promise.withResolvers<void>()
  let signal: AbortSignal | undefined
  const handler: Handler = async (request, node) => {
    if (request.headers.has('x-slow')) {
      signal = request.signal
      await gate.promise
    }
    return new Response(`${node}`)
  }
  await using cluster = await TestCluster.start(2, { handler, concurrency: 10 })
  const { home, other } = await warmOne(cluster)
  const caller = new AbortController()
  void other.call('f', { headers: 'x-slow: 1\r\n', signal: caller.signal })
  await until(() => signal !== undefined)
  caller.abort()
  await until(() => home.runner.calls()[0]?.runsWithoutCaller, 'its node is notified')
  expect(signal?.aborted).toBe(false)
  gate.resolve()
  await until(() => home.runner.calls().length === 0, 'the call has ended')
  expect(other.driver.starts).toBe(0)
})

test('a waiting call goes to the first node with a free slot', async () => {
  const gates: (() => void)[] = []
  const handler: Handler = async (request, node) => {
    if (request.headers.has('x-slow')) await new Promise<void>(resolve => gates.push(resolve))
    return new Response(`${node}`)
  }
  await using cluster = await TestCluster.start(2, { handler, memoryMbMax: 128 })
  const slow = { headers: 'x-slow: 1\r\n' }
  const held = [cluster.node(1).call('f', slow), cluster.node(2).call('f', slow)]
  await until(() => gates.length === 2, 'both nodes are full')
  const waiting = Promise.all(cluster.nodes.map(node => node.call('f')))
  await Bun.sleep(200)
  gates[0]?.()
  const responses = await waiting
  expect(new Set(responses.map(({ text }) => text)).size).toBe(1)
  gates[1]?.()
  await Promise.all(held)
})

test('a draining node first prewarms its functions elsewhere', async () => {
  await using cluster = await TestCluster.start(3, { handler: where, concurrency: 10 })
  const [home = ''] = await ranOn(cluster)
  for (const { driver } of cluster.nodes) driver.startMs = 300
  cluster.setStates({ [Number(home)]: 'draining' })
  const startsBefore = cluster.starts
  const slowest = { ms: 0 }
  const endMs = performance.now() + 1000
  const seen = new Set<string>()
  while (performance.now() < endMs || seen.size < 2) {
    for (const node of cluster.nodes) {
      const { call, text } = await node.call('f')
      slowest.ms = Math.max(slowest.ms, call.phases(call.respondedMs).startMs)
      seen.add(text)
    }
    // The rate is low enough that forwarding costs less than a local instance.
    await Bun.sleep(10)
  }
  expect(slowest.ms).toBe(0)
  expect(cluster.starts).toBe(startsBefore + 1)
  expect(seen.size).toBe(2)
  expect((await ranOn(cluster)).has(home)).toBe(false)
  cluster.setStates({})
  expect((await cluster.node(Number(home)).call('f')).error).toBeUndefined()
})

test('a function spreads to another node, and no call waits for the start', async () => {
  await using cluster = await TestCluster.start(2, { handler: where, concurrency: 100 })
  const { other } = await warmOne(cluster)
  other.driver.startMs = 200
  for (let isLocal = false; !isLocal;) {
    const responses = await Promise.all(Array.from({ length: 20 }, () => other.call('f')))
    for (const { call } of responses) expect(call.phases(call.respondedMs).startMs).toBe(0)
    isLocal = responses.some(({ text }) => text === `${other.id}`)
  }
})

test('a thousand first calls at once start no more instances than one node would', async () => {
  await using cluster = await TestCluster.start(3, { handler: where, concurrency: 100 })
  const calls = Array.from({ length: 1000 }, (_, at) => cluster.node((at % 3) + 1).call('f'))
  const responses = await Promise.all(calls)
  expect(responses.filter(({ error }) => error !== undefined)).toEqual([])
  expect(cluster.starts).toBeLessThanOrEqual(10)
})

test('an invalid load report is refused', async () => {
  await using cluster = await TestCluster.start(2, { handler: where })
  const { peers } = cluster.node(1).peer
  for (const head of [null, {}, { node: {}, fns: {} }, { fns: { f: { free: 'x' } } }]) {
    const error = await peers.call(2, 'load', head).catch(cause => cause)
    expect(error.code).toBe('invalid-field')
  }
  expect(cluster.node(2).peer.protocolErrors[0]).toEqual({ nodeId: 1, what: 'invalid load report' })
  expect((await cluster.node(1).call('f')).error).toBeUndefined()
})

test('an invalid response is a 502 that names its node', async () => {
  await using cluster = await TestCluster.start(2, { handler: where })
  const { home, other } = await warmOne(cluster)
  home.calls.handlers.invoke = request => request.respond('nonsense', new Uint8Array(0))
  expect((await other.call('f')).error?.code).toBe('node-lost')
  expect(other.peer.protocolErrors).toEqual([
    { nodeId: home.id, what: 'a malformed call response' },
  ])
})

test('a call has one wait timeout, not one on each node', async () => {
  const gate = Promise.withResolvers<void>()
  let running = 0
  const handler: Handler = async () => {
    running += 1
    await gate.promise
    return new Response()
  }
  await using cluster = await TestCluster.start(3, { handler, memoryMbMax: 128, waitMs: 4000 })
  const held = cluster.nodes.map(node => node.call('f'))
  await until(() => running === 3, 'all nodes are full')
  const { stats } = cluster.node(1).balancing.balancer
  const refused = stats.refused
  expect((await cluster.node(1).call('f')).error?.code).toBe('busy')
  expect(stats.refused - refused).toBeLessThan(2)
  gate.resolve()
  await Promise.all(held)
})

test('a node that is stopping stays drained when the membership changes', async () => {
  await using cluster = await TestCluster.start(3, { handler: where })
  const { home } = await warmOne(cluster)
  const drained = home.balancing.drain()
  cluster.setStates({})
  await drained
  expect((await ranOn(cluster)).has(`${home.id}`)).toBe(false)
})

test('a stopping node sends its last calls to a flapping node rather than fail them', async () => {
  await using cluster = await TestCluster.start(2, { handler: where })
  const stopping = cluster.node(1)
  for (let flaps = 0; flaps < 20; flaps += 1) stopping.calls.takesCalls(2, flaps % 2 === 1)
  await stopping.balancing.drain()
  await stopping.runner.drain(0)
  expect((await stopping.call('f')).text).toBe('2')
})

test('a node that learns of its peers late still learns what is warm on them', async () => {
  await using cluster = await TestCluster.start(2, { handler: where, concurrency: 10 })
  const { other } = await warmOne(cluster)
  await Bun.sleep(300)
  // A node that has just joined has connections before it has rows.
  other.setStates([])
  cluster.setStates({})
  expect(knowsWarm(other)).toBe(false)
  await until(() => knowsWarm(other), 'a full load report arrives')
})

test('a call that moves reports its whole wait on the node that runs it', () => {
  const head = { callId: 'c', fnId: 'f', stamp: 1.5, hasOtherRoom: false, length: 0, headers: '' }
  const { earlierWaitMs, stamp } =
    parseCallHead(encodeCallHead({ ...head, earlierWaitMs: 700 })) ?? {}
  const call = new CallTimeline(1000, earlierWaitMs)
  // It waits 50 ms more for a slot, and then 30 ms for its instance to start.
  call.run(1080, 1050, 1080)
  expect([stamp, call.waitMs(0)]).toEqual([1.5, 750])
})
