import { expect, test } from 'bun:test'
import type { NodeCandidate } from '../../src/lb/candidate.ts'
import { chooseInstanceNode, planSpread } from '../../src/lb/spread.ts'

type Figures = Partial<NodeCandidate>

function nodesOf(all: readonly Figures[], local = 0): NodeCandidate[] {
  return all.map((figures, node) => ({
    ...{ node, isLocal: node === local, exclusion: undefined, isLeaving: false, isQuick: false },
    ...{ ready: 0, starting: 0, startingSlots: 0, running: 0, paused: 0, waitMs: 0, busy: 0 },
    ...{ free: figures.ready ?? 0, hasInstances: false, hasMemory: true, idleMs: undefined },
    ...figures,
  }))
}

const one = { ready: 1 }

test.each<[string, number, Figures[], number[]]>([
  ['a new service takes the first nodes', 2, [{}, {}, {}], [1, 1, 0]],
  ['a single node takes all', 3, [{}], [3]],
  ['instances stay where they run', 2, [{}, one, one], [0, 1, 1]],
  ['a lost node is replaced', 2, [{ ...one, exclusion: 'lost' }, one, {}], [1, 1, 1]],
  ['a node without memory is passed over', 2, [{ hasMemory: false }, {}], [0, 2]],
  ['a surplus stays until its successor is ready', 2, [{ ready: 2 }, { starting: 1 }], [2, 1]],
  ['and goes then', 2, [{ ready: 2 }, one], [1, 1]],
  ['a node that leaves waits likewise', 2, [{ ...one, isLeaving: true }, one, {}], [1, 1, 1]],
  ['and then keeps none', 2, [{ ...one, isLeaving: true }, one, one], [0, 1, 1]],
  ['drained nodes are better than none', 2, [{ exclusion: 'draining' }], [2]],
])('%s', (_, count, figures, kept) => {
  expect(figures.map((_, at) => planSpread(nodesOf(figures, at), count).own)).toEqual(kept)
})

test('calls go only to nodes with instances, in proportion', () => {
  const nodeAt = (figures: Figures[], random: number): unknown => {
    const choice = chooseInstanceNode(nodesOf(figures), random)
    return typeof choice === 'object' ? choice.to.node : choice
  }
  expect([0.1, 0.4, 0.9].map(random => nodeAt([{}, one, { ready: 2 }], random))).toEqual([1, 2, 2])
  expect(nodeAt([{}, { starting: 1 }, { ...one, free: 0, waitMs: 500 }], 0)).toBe(2)
  expect(nodeAt([{}, { ...one, exclusion: 'asked' }], 0)).toBe('refused')
  expect(nodeAt([{}, { ...one, exclusion: 'lost' }], 0)).toBeUndefined()
})
