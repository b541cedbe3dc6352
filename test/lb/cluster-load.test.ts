import { describe, expect, test } from 'bun:test'
import { ClusterLoad, type FnFootprint } from '../../src/lb/cluster-load.ts'
import { Dispatch, type Lease, type Placement } from '../../src/queue/dispatch.ts'
import { memoryQueue } from '../queue/memory-queue.ts'
import { fn, idle, Nodes } from './nodes.ts'

/**
 * Returns a cluster in which the local node is not the function's home, and the rendezvous order.
 */
function withRemoteHome(count = 5): { nodes: Nodes; home: number; next: number; last: number } {
  const [home = 0, next = 0, ...rest] = new Nodes(count).order()
  return { nodes: new Nodes(count, rest.at(-1)), home, next, last: rest.at(-1) ?? 0 }
}

describe('a call runs', () => {
  test('locally while there is a free warm slot', () => {
    const { nodes, last, home } = withRemoteHome()
    nodes.report(home, {}, { f: { free: 100 } })
    expect(nodes.place({ own: { free: 1, running: 99 } })).toEqual({ to: last, why: 'warm-here' })
  })

  test('on any warm node before an instance is started', () => {
    const { nodes, home, next } = withRemoteHome()
    expect(nodes.place()).toEqual({ to: home, why: 'home' })
    nodes.report(next, {}, { f: { free: 3, running: 97 } })
    expect(nodes.place()).toEqual({ to: next, why: 'warm' })
  })

  test('on a paused instance before a starting one, and on that before a new one', () => {
    const { nodes, next } = withRemoteHome()
    nodes.report(next, {}, { f: { starting: 1, waiting: 1 } })
    expect(nodes.place()).toEqual({ to: next, why: 'starting' })
    nodes.report(next, {}, { f: { paused: 1 } })
    expect(nodes.place()).toEqual({ to: next, why: 'paused' })
  })

  test('behind a short call rather than on an instance that is still starting', () => {
    const { nodes, home, next } = withRemoteHome()
    nodes.report(next, {}, { f: { starting: 1, waitMs: 100 } })
    nodes.report(home, {}, { f: { running: 100, waitMs: 3 } })
    expect(nodes.place()).toEqual({ to: home, why: 'soonest' })
    nodes.report(home, {}, { f: { running: 100, waitMs: 300 } })
    expect(nodes.place()).toEqual({ to: next, why: 'starting' })
  })

  test('on the next home when the first has no memory left', () => {
    const { nodes, home, next } = withRemoteHome()
    nodes.report(home, { memoryMbFree: 100, memoryMbIdle: 7900, idleMs: 20_000 })
    expect(nodes.place()).toEqual({ to: next, why: 'next-home' })
  })

  test('where an instance has long been idle when no node has memory left', () => {
    const { nodes, home, next } = withRemoteHome(3)
    const full = { memoryMbFree: 0, memoryMbIdle: 1000 }
    for (const id of [1, 2, 3]) nodes.report(id, { ...full, idleMs: 10 })
    nodes.report(next, { ...full, idleMs: 9000 })
    expect(nodes.place()).toEqual({ to: next, why: 'make-room' })
    expect(home).not.toBe(next)
  })

  test('nowhere when all nodes were tried', () => {
    const nodes = new Nodes(3)
    expect(nodes.place({ tried: [1, 2, 3] })).toBeUndefined()
    expect(nodes.place({ tried: [2, 3] })?.to).toBe(1)
  })

  test('locally on a single node, even without a load report', () => {
    const loads = new ClusterLoad(7)
    const request = { own: undefined, tried: [], random: 0.3, nowMs: 5 }
    expect(loads.place(fn, request)?.to).toBe(7)
  })
})

test('a function that is called constantly on a node gets a local instance', () => {
  const { nodes, home, last } = withRemoteHome()
  nodes.report(home, {}, { f: { free: 100 } })
  const call = (durationMs = 1) => {
    nodes.nowMs += 2
    const decision = nodes.place()
    nodes.loads.onSent(home, 'f')
    nodes.loads.onFinished(home, 'f', durationMs)
    nodes.loads.onResponse(home, 'f', 100, nodes.nowMs)
    return decision
  }
  const streams = Array.from({ length: 510 }, () => call(20_000)?.why)
  expect(streams).not.toContain('often')
  const first = Array.from({ length: 500 }, () => call())
  expect(new Set(first.map(each => each?.to))).toEqual(new Set([home]))
  expect(call()).toEqual({ to: home, why: 'often', prewarm: last })
  expect(call()?.to).toBe(home)
})

describe('full cores', () => {
  const crowded = { busy: 0.95 }

  test('the function starts on a quiet node, and calls stay until it is warm', () => {
    const { nodes, home, next } = withRemoteHome()
    nodes.report(home, crowded, { f: { free: 60, running: 40 } })
    expect(nodes.place()).toEqual({ to: home, why: 'spread', prewarm: next })
    nodes.report(next, {}, { f: { starting: 1 } })
    expect(nodes.place()).toEqual({ to: home, why: 'warm' })
    nodes.report(next, {}, { f: { free: 99, running: 1 } })
    expect(nodes.place()).toEqual({ to: next, why: 'warm' })
  })

  test('a function that does not cause the load stays', () => {
    const { nodes, home } = withRemoteHome()
    nodes.report(home, crowded, { f: { free: 99, running: 1 } })
    expect(nodes.place()).toEqual({ to: home, why: 'warm' })
  })

  test('calls too short to be worth forwarding stay, and others are balanced', () => {
    const { nodes, next, last } = withRemoteHome()
    nodes.report(next, {}, { f: { free: 100 } })
    nodes.report(last, crowded)
    const own = { free: 80, running: 20 }
    expect(nodes.place({ own: { ...own, runMs: 200 } })?.to).toBe(next)
    expect(nodes.place({ own: { ...own, runMs: 2 } })?.to).toBe(last)
  })

  test('the function also starts on a node that is only clearly less busy', () => {
    const { nodes, home, next } = withRemoteHome(3)
    for (const id of [1, 2, 3]) nodes.report(id, { busy: 0.6 })
    nodes.report(home, crowded, { f: { free: 60, running: 40 } })
    expect(nodes.place()).toEqual({ to: home, why: 'spread', prewarm: next })
  })

  test('calls that enter at one node are shared, and equal nodes forward nothing', () => {
    const nodes = new Nodes(2)
    const own = { free: 80, running: 20, runMs: 200 }
    nodes.report(1, crowded)
    nodes.report(2, crowded, { f: { free: 82, running: 18 } })
    expect(nodes.place({ own })?.to).toBe(1)
    nodes.report(2, crowded, { f: { free: 100 } })
    let sent = 0
    for (; sent < 100 && nodes.place({ own })?.to === 2; sent += 1) nodes.loads.onSent(2, 'f')
    expect(sent).toBe(14)
  })

  test('a long wait for memory outweighs busy cores', () => {
    const nodes = new Nodes(2)
    nodes.report(1, { busy: 1, memoryMbFree: 0 })
    nodes.report(2, { busy: 1 })
    const own = (waitMs: number) => ({ own: { running: 4, waiting: 8, waitMs }, random: 0.1 })
    expect([nodes.place(own(100))?.to, nodes.place(own(8000))?.to]).toEqual([1, 2])
    expect(nodes.loads.findBetterNode(fn, 1, nodes.request(own(8000)))?.to).toBe(2)
  })

  test('nothing moves when all nodes are busy', () => {
    const nodes = new Nodes(4)
    for (const id of [1, 2, 3, 4]) nodes.report(id, crowded)
    expect(nodes.place({ own: { free: 60, running: 40 } })).toEqual({ to: 1, why: 'warm-here' })
  })
})

describe('failing nodes', () => {
  test('a lost node is excluded at once, until its next report', () => {
    const { nodes, home, next } = withRemoteHome()
    nodes.loads.onLost(home, nodes.nowMs)
    expect(nodes.place()?.to).toBe(next)
    nodes.nowMs += 1000
    nodes.loads.onReconnected(home)
    expect(nodes.place()?.to).toBe(next)
    nodes.report(home)
    expect(nodes.place()?.to).toBe(home)
  })

  test('a flapping node is excluded for longer each time', () => {
    const { nodes, home } = withRemoteHome()
    const outMs = [1, 2, 3, 4, 5].map(() => {
      nodes.loads.onLost(home, nodes.nowMs)
      const lostMs = nodes.nowMs
      while (nodes.place()?.to !== home) {
        nodes.nowMs += 50
        nodes.report(home)
        for (let id = 1; id <= 5; id += 1) if (id !== home) nodes.report(id)
      }
      return nodes.nowMs - lostMs
    })
    expect(outMs).toEqual([250, 500, 1000, 2000, 4000])
  })

  test('a node that stops reporting is not relied on', () => {
    const { nodes, home, next } = withRemoteHome()
    nodes.nowMs += 5000
    for (let id = 1; id <= 5; id += 1) if (id !== home) nodes.report(id)
    expect(nodes.place()?.to).toBe(next)
  })

  test('a draining node gets no calls, and does not affect the others', () => {
    const { nodes, home, next } = withRemoteHome()
    const order = nodes.order()
    nodes.loads.onRefused(home, 'f', 'draining', nodes.nowMs)
    expect(nodes.place()?.to).toBe(next)
    expect(nodes.place({}, { ...fn, id: 'g' })?.to).not.toBe(home)
    expect(nodes.order()).toEqual(order)
  })

  test('calls that are refused together count as one refusal', () => {
    const { nodes, home } = withRemoteHome()
    for (let call = 0; call < 20; call += 1) nodes.loads.onRefused(home, 'f', 'busy', nodes.nowMs)
    nodes.nowMs += 100
    expect(nodes.place()?.to).toBe(home)
  })

  test('a node that refuses a function is retried with a growing backoff', () => {
    const { nodes, home, next } = withRemoteHome()
    for (const waitMs of [100, 200, 400]) {
      nodes.loads.onRefused(home, 'f', 'busy', nodes.nowMs)
      nodes.nowMs += waitMs - 1
      expect(nodes.place()?.to).toBe(next)
      nodes.nowMs += 1
      expect(nodes.place()?.to).toBe(home)
    }
  })
})

describe('a waiting call', () => {
  test('leaves a start for a free slot on busy cores', () => {
    const { nodes, home, next } = withRemoteHome()
    nodes.report(home, { busy: 1 }, { f: { starting: 1, waiting: 1, waitMs: 50 } })
    nodes.report(next, { busy: 1 }, { f: { free: 100 } })
    expect(nodes.loads.findBetterNode(fn, home, nodes.request())?.to).toBe(next)
  })

  test('does not swing between full nodes while another could start an instance', () => {
    const { nodes, home, next } = withRemoteHome()
    nodes.report(home, { memoryMbFree: 0 }, { f: { running: 100, waiting: 1, waitMs: 400 } })
    nodes.report(next, { memoryMbFree: 0 }, { f: { running: 100, waitMs: 5 } })
    const request = nodes.request({ random: 0.1 })
    expect(nodes.loads.findBetterNode(fn, home, request)).toEqual({ to: next, why: 'soonest' })
    expect(nodes.loads.findBetterNode(fn, home, request, true)?.why).toBe('next-home')
  })

  test('does not swing between nodes that have memory but start no instance', () => {
    const { nodes, home, next, last } = withRemoteHome(3)
    nodes.report(home, {}, { f: { running: 100, waiting: 1, waitMs: 10_000, isAtLimit: true } })
    nodes.report(next, {}, { f: { running: 100, waitMs: 10_000, isAtLimit: true } })
    expect(nodes.loads.findBetterNode(fn, home, nodes.request({ random: 0.1 }))?.to).toBe(last)
    nodes.report(next, {}, { f: { running: 100, waitMs: 10_000 } })
    const request = nodes.request({ random: 0.1, tried: [last] })
    expect(nodes.loads.findBetterNode(fn, home, request, true)).toBeUndefined()
  })

  test('moves to a free slot, and otherwise only away from a full node', () => {
    const { nodes, home, next } = withRemoteHome()
    const waits = { running: 100, waiting: 9, waitMs: 400 }
    nodes.report(home, {}, { f: waits })
    expect(nodes.loads.findBetterNode(fn, home, nodes.request())).toBeUndefined()
    nodes.report(home, { memoryMbFree: 0 }, { f: waits })
    const move = { to: next, why: 'next-home' } as const
    expect(nodes.loads.findBetterNode(fn, home, nodes.request({ random: 0.1 }))).toEqual(move)
    // Only a share of the waiting calls moves at once.
    expect(nodes.loads.findBetterNode(fn, home, nodes.request({ random: 0.9 }))).toBeUndefined()
    nodes.report(next, {}, { f: { free: 1, running: 99 } })
    expect(nodes.loads.findBetterNode(fn, home, nodes.request())).toEqual({ to: next, why: 'warm' })
    nodes.loads.onSent(next, 'f')
    expect(nodes.loads.findBetterNode(fn, home, nodes.request())?.why).not.toBe('warm')
  })
})

test('a service fits by its use, unless the node knows better or is older', () => {
  const loads = new ClusterLoad(1)
  loads.setNodes([1, 2, 3].map(id => ({ id, takesCalls: true })))
  const node = {
    memoryMbMax: 1024,
    memoryMbFree: 200,
    memoryMbIdle: 0,
    idleMs: 0,
    busy: 0,
    waiting: 0,
  }
  loads.report(1, { isWhole: true, node: { ...node, needsMb: { f: 300 } }, fns: {} }, 0)
  loads.report(2, { isWhole: true, node, fns: {} }, 0)
  loads.report(3, { isWhole: true, node: { ...node, needsMb: {} }, fns: {} }, 0)
  const service = { ...fn, memoryMb: 512, needMb: () => 64 }
  const { seen } = loads.explain(service, { own: undefined, tried: [], random: 0, nowMs: 0 })
  expect(seen.filter(one => one.hasMemory).map(one => one.node)).toEqual([3])
})

test('a burst of queued calls stays on its node, and a lasting backlog spreads', () => {
  const nodes = new Nodes(2)
  const backlog = { own: { running: 2, runMs: 30 }, unfinished: 100 }
  expect([nodes.place(backlog)?.to, nodes.place({ ...backlog, waitedMs: 2000 })?.to]).toEqual([
    1, 2,
  ])
})

test('busy nodes share slow queued calls and synchronous ones, but not a short batch', () => {
  const nodes = new Nodes(2)
  nodes.report(1, { busy: 1 })
  nodes.report(2, { busy: 1 }, { f: { free: 100 } })
  expect(nodes.place({ own: { free: 100, runMs: 20 }, unfinished: 10 })?.to).toBe(1)
  expect(nodes.place({ own: { free: 100, runMs: 200 }, unfinished: 10 })?.to).toBe(2)
  expect(nodes.place({ own: { free: 90, running: 10, runMs: 20 } })?.to).toBe(2)
})

test('a backlog spreads from the leader, although its calls end one at a time', () => {
  const nodes = new Nodes(2)
  nodes.report(1, { busy: 1 })
  const queue = memoryQueue()
  queue.keep(200)
  let unfinished = 0
  const own = { free: 1, running: 99, runMs: 3000 }
  const placement: Placement = {
    limitsOf: () => ({ runningMax: 100 }),
    place: () => 1,
    leased: () => void unfinished++,
    released: () => void unfinished--,
  }
  const dispatch = new Dispatch(1, queue, placement)
  const first = dispatch.grant(0, 200)[0] as Lease
  dispatch.markRecording(first)
  expect(nodes.place({ own, unfinished, waitedMs: 3000 })).toMatchObject({ prewarm: 2 })
  // A node repeats its report if the commit fails.
  dispatch.markRecording(first)
  dispatch.release(first, 'recorded')
  expect(unfinished).toBe(99)
})

test("a node's present abilities count, and not those of its last report", () => {
  const own = { isDraining: false, daemon: 'amd64' }
  const loads = new ClusterLoad(1, own)
  loads.setNodes([1, 2].map(id => ({ id, takesCalls: true })))
  const former = { ...idle, isDraining: true, daemon: 'none' }
  loads.report(1, { isWhole: true, node: former, fns: {} }, 0)
  loads.report(2, { isWhole: true, node: { ...idle, daemon: 'amd64' }, fns: {} }, 0)
  loads.onLost(2, 0)
  const image: FnFootprint = { ...fn, fitsNode: node => node?.daemon === 'amd64' }
  const place = () => loads.place(image, { own: undefined, tried: [], random: 0, nowMs: 0 })?.to

  expect(place()).toBe(1)
  own.daemon = 'none'
  expect(place()).toBeUndefined()
  Object.assign(own, { daemon: 'amd64', isDraining: true })
  expect(place()).toBeUndefined()
})
