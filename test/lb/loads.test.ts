import { describe, expect, test } from 'bun:test'
import { Loads } from '../../src/lb/loads.ts'
import { fn, Nodes } from './nodes.ts'

/** Nodes of which this one is not the function's home, and the function's order over them. */
function away(count = 5): { nodes: Nodes; home: number; next: number; last: number } {
  const [home = 0, next = 0, ...rest] = new Nodes(count).order()
  return { nodes: new Nodes(count, rest.at(-1)), home, next, last: rest.at(-1) ?? 0 }
}

describe('where a call runs', () => {
  test('here while here is a warm free place', () => {
    const { nodes, last, home } = away()
    nodes.tell(home, {}, { f: { free: 100 } })
    expect(nodes.place({ own: { free: 1, running: 99 } })).toEqual({ to: last, why: 'warm-here' })
  })

  test('where it is warm, home or not, before anything is started', () => {
    const { nodes, home, next } = away()
    expect(nodes.place()).toEqual({ to: home, why: 'home' })
    nodes.tell(next, {}, { f: { free: 3, running: 97 } })
    expect(nodes.place()).toEqual({ to: next, why: 'warm' })
  })

  test('a paused instance comes before a start, and a start under way before another', () => {
    const { nodes, next } = away()
    nodes.tell(next, {}, { f: { starting: 1, waiting: 1 } })
    expect(nodes.place()).toEqual({ to: next, why: 'starting' })
    nodes.tell(next, {}, { f: { paused: 1 } })
    expect(nodes.place()).toEqual({ to: next, why: 'paused' })
  })

  test('behind a short call rather than on an instance that is still starting', () => {
    const { nodes, home, next } = away()
    nodes.tell(next, {}, { f: { starting: 1, waitMs: 100 } })
    nodes.tell(home, {}, { f: { running: 100, waitMs: 3 } })
    expect(nodes.place()).toEqual({ to: home, why: 'soonest' })
    nodes.tell(home, {}, { f: { running: 100, waitMs: 300 } })
    expect(nodes.place()).toEqual({ to: next, why: 'starting' })
  })

  test('another home when the first has no memory left, while others have', () => {
    const { nodes, home, next } = away()
    nodes.tell(home, { memoryMbFree: 100, memoryMbIdle: 7900, idleMs: 20_000 })
    expect(nodes.place()).toEqual({ to: next, why: 'next-home' })
  })

  test('where an instance has long been idle when no node has memory left', () => {
    const { nodes, home, next } = away(3)
    const full = { memoryMbFree: 0, memoryMbIdle: 1000 }
    for (const id of [1, 2, 3]) nodes.tell(id, { ...full, idleMs: 10 })
    nodes.tell(next, { ...full, idleMs: 9000 })
    expect(nodes.place()).toEqual({ to: next, why: 'make-room' })
    expect(home).not.toBe(next)
  })

  test('nowhere when all were asked', () => {
    const nodes = new Nodes(3)
    expect(nodes.place({ tried: [1, 2, 3] })).toBeUndefined()
    expect(nodes.place({ tried: [2, 3] })?.to).toBe(1)
  })

  test('here on a node that is alone, known or not', () => {
    const loads = new Loads(7)
    const ask = { own: undefined, tried: [], random: 0.3, nowMs: 5 }
    expect(loads.place(fn, ask)?.to).toBe(7)
  })
})

test('a function that is called here all the time gets an instance here', () => {
  const { nodes, home, last } = away()
  nodes.tell(home, {}, { f: { free: 100 } })
  const call = () => {
    nodes.nowMs += 8
    nodes.loads.answered(home, 'f', 100, nodes.nowMs)
    return nodes.place()
  }
  const first = Array.from({ length: 500 }, call)
  expect(new Set(first.map(each => each?.to))).toEqual(new Set([home]))
  expect(call()).toEqual({ to: home, why: 'often', prewarm: last })
  expect(call()?.to).toBe(home)
})

describe('full cores', () => {
  const crowded = { busy: 0.95 }

  test('the function starts on a quiet node, and calls stay until it is warm', () => {
    const { nodes, home, next } = away()
    nodes.tell(home, crowded, { f: { free: 60, running: 40 } })
    expect(nodes.place()).toEqual({ to: home, why: 'spread', prewarm: next })
    nodes.tell(next, {}, { f: { starting: 1 } })
    expect(nodes.place()).toEqual({ to: home, why: 'warm' })
    nodes.tell(next, {}, { f: { free: 99, running: 1 } })
    expect(nodes.place()).toEqual({ to: next, why: 'warm' })
  })

  test('a function that is not what fills them stays', () => {
    const { nodes, home } = away()
    nodes.tell(home, crowded, { f: { free: 99, running: 1 } })
    expect(nodes.place()).toEqual({ to: home, why: 'warm' })
  })

  test('calls that take less than their way would stay too, the others even out', () => {
    const { nodes, next, last } = away()
    nodes.tell(next, {}, { f: { free: 100 } })
    nodes.tell(last, crowded)
    const own = { free: 80, running: 20 }
    expect(nodes.place({ own: { ...own, runMs: 200 } })?.to).toBe(next)
    expect(nodes.place({ own: { ...own, runMs: 2 } })?.to).toBe(last)
  })

  test('nothing moves when those of all nodes are full', () => {
    const nodes = new Nodes(4)
    for (const id of [1, 2, 3, 4]) nodes.tell(id, crowded)
    expect(nodes.place({ own: { free: 60, running: 40 } })).toEqual({ to: 1, why: 'warm-here' })
  })
})

describe('nodes that fail', () => {
  test('a lost one is left out at once, and is back when it has told of itself', () => {
    const { nodes, home, next } = away()
    nodes.loads.lost(home, nodes.nowMs)
    expect(nodes.place()?.to).toBe(next)
    nodes.nowMs += 1000
    nodes.loads.back(home)
    expect(nodes.place()?.to).toBe(next)
    nodes.tell(home)
    expect(nodes.place()?.to).toBe(home)
  })

  test('one that flaps stays out for longer each time', () => {
    const { nodes, home } = away()
    const outMs = [1, 2, 3, 4, 5].map(() => {
      nodes.loads.lost(home, nodes.nowMs)
      const lostMs = nodes.nowMs
      while (nodes.place()?.to !== home) {
        nodes.nowMs += 50
        nodes.tell(home)
        for (let id = 1; id <= 5; id += 1) if (id !== home) nodes.tell(id)
      }
      return nodes.nowMs - lostMs
    })
    expect(outMs).toEqual([250, 500, 1000, 2000, 4000])
  })

  test('one that says nothing any more is not counted on', () => {
    const { nodes, home, next } = away()
    nodes.nowMs += 5000
    for (let id = 1; id <= 5; id += 1) if (id !== home) nodes.tell(id)
    expect(nodes.place()?.to).toBe(next)
  })

  test('a draining one gets nothing, and changes nobody else', () => {
    const { nodes, home, next } = away()
    const order = nodes.order()
    nodes.loads.refused(home, 'f', 'draining', nodes.nowMs)
    expect(nodes.place()?.to).toBe(next)
    expect(nodes.place({}, { ...fn, id: 'g' })?.to).not.toBe(home)
    expect(nodes.order()).toEqual(order)
  })

  test('calls that are refused together count as one refusal', () => {
    const { nodes, home } = away()
    for (let call = 0; call < 20; call += 1) nodes.loads.refused(home, 'f', 'busy', nodes.nowMs)
    nodes.nowMs += 100
    expect(nodes.place()?.to).toBe(home)
  })

  test('one that refuses a function is asked again after a time that grows', () => {
    const { nodes, home, next } = away()
    for (const waitMs of [100, 200, 400]) {
      nodes.loads.refused(home, 'f', 'busy', nodes.nowMs)
      nodes.nowMs += waitMs - 1
      expect(nodes.place()?.to).toBe(next)
      nodes.nowMs += 1
      expect(nodes.place()?.to).toBe(home)
    }
  })
})

describe('a call that waits', () => {
  test('does not swing between full nodes while another could start an instance', () => {
    const { nodes, home, next } = away()
    nodes.tell(home, { memoryMbFree: 0 }, { f: { running: 100, waiting: 1, waitMs: 400 } })
    nodes.tell(next, { memoryMbFree: 0 }, { f: { running: 100, waitMs: 5 } })
    const ask = nodes.ask({ random: 0.1 })
    expect(nodes.loads.better(fn, home, ask)).toEqual({ to: next, why: 'soonest' })
    expect(nodes.loads.better(fn, home, ask, true)?.why).toBe('next-home')
  })

  test('moves to a free place, and else only from a full node', () => {
    const { nodes, home, next } = away()
    const waits = { running: 100, waiting: 9, waitMs: 400 }
    nodes.tell(home, {}, { f: waits })
    expect(nodes.loads.better(fn, home, nodes.ask())).toBeUndefined()
    nodes.tell(home, { memoryMbFree: 0 }, { f: waits })
    const move = { to: next, why: 'next-home' } as const
    expect(nodes.loads.better(fn, home, nodes.ask({ random: 0.1 }))).toEqual(move)
    // Not all that wait move at once.
    expect(nodes.loads.better(fn, home, nodes.ask({ random: 0.9 }))).toBeUndefined()
    nodes.tell(next, {}, { f: { free: 1, running: 99 } })
    expect(nodes.loads.better(fn, home, nodes.ask())).toEqual({ to: next, why: 'warm' })
    nodes.loads.sent(next, 'f')
    expect(nodes.loads.better(fn, home, nodes.ask())?.why).not.toBe('warm')
  })
})
