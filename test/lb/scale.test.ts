import { describe, expect, test } from 'bun:test'
import { describeScaleFinding, type ScaleHint, scaleHint } from '../../src/lb/autoscale/hint.ts'

import type { NodeUsage, Usage } from '../../src/lb/autoscale/usage.ts'
import { nodeOf, nodesOf, quiet, repeatUsage, withoutCores, withoutMemory } from './usages.ts'

interface HintContext {
  readonly missing?: readonly string[]
  readonly voters?: number
}

function hintFor(nodes: readonly NodeUsage[], context: HintContext = {}): ScaleHint {
  return scaleHint({ nodes, missing: [], voters: Math.min(nodes.length, 3), ...context })
}

/** Returns the hint, such as `out 3→4`, followed by its reasons. */
function hintLines(nodes: readonly NodeUsage[], context: HintContext = {}): string[] {
  const { hint, there, wanted, findings } = hintFor(nodes, context)
  return [`${hint} ${there}→${wanted}`, ...findings.map(describeScaleFinding)]
}

describe('scale out', () => {
  test('when calls waited for memory for a minute, on most nodes', () => {
    expect(hintLines(nodesOf(3, repeatUsage(20, quiet), repeatUsage(6, withoutMemory)))).toEqual([
      'out 3→4',
      'calls waited up to 1.2 s for a slot in the last 60 s on 3 of 3 nodes: ' +
        'memory for functions was full',
    ])
  })

  test('when functions find no memory for their first instance', () => {
    const refusing = { ...quiet, refused: 5 }
    expect(hintLines(nodesOf(1, repeatUsage(30, refusing)))).toEqual([
      'out 1→2',
      '150 calls found no slot in the last 5 minutes on 1 of 1 node: ' +
        'memory for functions was full',
    ])
  })

  test('when cores are full, though no call waits for a slot', () => {
    expect(hintLines(nodesOf(2, repeatUsage(12, withoutCores)))).toEqual([
      'out 2→3',
      'calls competed for resources in the last 2 minutes on 2 of 2 nodes: the cores were saturated',
    ])
  })

  test("when fnd's own thread is saturated, on machines with many cores", () => {
    const own: Usage = { ...quiet, cores: 0.2, own: 0.97, calls: 60 }
    expect(hintLines(nodesOf(8, repeatUsage(12, own)))).toEqual([
      'out 8→10',
      'calls competed for resources in the last 2 minutes on 8 of 8 nodes: fnd itself was saturated',
    ])
  })

  test('with several reasons, the one that affects most nodes first', () => {
    const nodes = [
      ...nodesOf(2, repeatUsage(12, withoutMemory)),
      nodeOf(3, repeatUsage(12, withoutCores)),
    ]
    expect(hintFor(nodes).findings.map(({ code }) => code)).toEqual(['memory', 'cores'])
  })

  test('with some nodes unreachable, which are named', () => {
    expect(hintLines(nodesOf(2, repeatUsage(12, withoutMemory)), { missing: ['n3'] })).toEqual([
      'out 3→4',
      expect.stringContaining('on 2 of 2 nodes'),
      'n3 did not respond',
    ])
  })

  test('until exactly three minutes have passed without a shortage', () => {
    const history = repeatUsage(6, withoutMemory)
    expect(hintFor(nodesOf(3, history, repeatUsage(17, quiet))).hint).toBe('out')
    expect(hintLines(nodesOf(3, history, repeatUsage(18, quiet)))).toEqual([
      'steady 3→3',
      expect.stringContaining('calls waited up to 1.2 s'),
      'the shortage did not affect most nodes for a full minute of the last two',
      'with fewer than 3 nodes, the cluster would tolerate fewer failures',
      'a node started, joined or left 4 minutes ago; scaling in needs 10 minutes of low load',
    ])
  })
})

describe('steady', () => {
  test('while a shortage has lasted less than a minute', () => {
    const nodes = nodesOf(3, repeatUsage(20, quiet), repeatUsage(5, withoutMemory))
    expect(hintLines(nodes).slice(0, 3)).toEqual([
      'steady 3→3',
      expect.stringContaining('on 3 of 3 nodes: memory for functions was full'),
      'the shortage did not affect most nodes for a full minute of the last two',
    ])
  })

  test('when one of three is full and the others have room', () => {
    const nodes = [...nodesOf(2, repeatUsage(30, quiet)), nodeOf(3, repeatUsage(30, withoutMemory))]
    expect(hintLines(nodes).slice(0, 3)).toEqual([
      'steady 3→3',
      expect.stringContaining('on 1 of 3 nodes: memory for functions was full'),
      'the other nodes had room',
    ])
  })

  test('when one call computes on the only core', () => {
    const computing = { ...quiet, cores: 1, calls: 1 }
    expect(hintFor(nodesOf(1, repeatUsage(60, computing))).hint).toBe('steady')
  })

  test('just after a node joined, because earlier usage does not count', () => {
    const nodes = [...nodesOf(3, repeatUsage(30, withoutMemory)), nodeOf(4, repeatUsage(2, quiet))]
    expect(hintFor(nodes).hint).toBe('steady')
  })

  test('when fewer nodes would have too little memory, or too few cores', () => {
    const warm = { ...quiet, memoryMb: 650 }
    expect(hintLines(nodesOf(4, repeatUsage(60, warm)))).toEqual([
      'steady 4→4',
      '3 nodes would have had 87 % of their memory in use, which is too high',
    ])
    const busy = { ...quiet, cores: 0.5, calls: 5 }
    expect(hintLines(nodesOf(4, repeatUsage(60, busy)))).toEqual([
      'steady 4→4',
      '3 nodes would have had 67 % of their cores busy, which is too high',
    ])
    const hot = { ...quiet, own: 0.5, calls: 5 }
    expect(hintLines(nodesOf(4, repeatUsage(60, hot)))).toEqual([
      'steady 4→4',
      'fnd would have been busy for 67 % of the time on 3 nodes, which is too high',
    ])
  })

  test('with as many nodes as there are voters', () => {
    const reasons = (count: number) =>
      hintLines(nodesOf(count, repeatUsage(60, quiet)), { voters: count })
    expect(reasons(5)).toEqual([
      'steady 5→5',
      'with fewer than 5 nodes, the cluster would tolerate fewer failures',
    ])
    expect(reasons(2)[1]).toBe('both nodes are voters: changes are kept on two disks')
    expect(reasons(1)[1]).toBe('a cluster needs at least one node')
    expect(hintLines(nodesOf(2, repeatUsage(60, quiet)), { voters: 3 })[1]).toBe(
      'only 2 nodes can accept calls, fewer than the 3 voters',
    )
    expect(reasons(0)).toEqual(['steady 0→0', 'no node takes calls'])
  })

  test('while a node is unreachable', () => {
    expect(hintLines(nodesOf(4, repeatUsage(60, quiet)), { missing: ['n5', 'n6'] })).toEqual([
      'steady 6→6',
      'n5, n6 did not respond',
    ])
  })
})

describe('scale in', () => {
  test('after ten quiet minutes, to the fewest nodes that can carry the load', () => {
    expect(hintFor(nodesOf(6, repeatUsage(59, quiet))).hint).toBe('steady')
    expect(hintLines(nodesOf(6, repeatUsage(60, quiet)))).toEqual([
      'in 6→3',
      'no call lacked a slot in the last 10 minutes, and 3 nodes would have had 20 % of their ' +
        'memory in use',
    ])
    const warm = { ...quiet, memoryMb: 500 }
    expect(hintLines(nodesOf(6, repeatUsage(60, warm)))[0]).toBe('in 6→4')
  })

  test('not if the large machine might be the one removed', () => {
    const large = { ...nodeOf(1, repeatUsage(60, { ...quiet, memoryMb: 3000 })), memoryMb: 8000 }
    const small = nodesOf(4, repeatUsage(60, quiet)).slice(1)
    expect(hintFor([large, ...small]).hint).toBe('steady')
  })
})

test('no node is removed if the share of the queue on the others would be too small', () => {
  const nodes = (queueMb: number) =>
    nodesOf(4, repeatUsage(60, { ...quiet, memoryMb: 350, queueMb }))
  expect([hintFor(nodes(0)).hint, hintFor(nodes(700)).hint]).toEqual(['in', 'steady'])
})

test('waits on one node are enough if the others are full', () => {
  const beside = (full: number) => [
    nodeOf(1, repeatUsage(12, withoutMemory)),
    nodeOf(2, repeatUsage(12, { ...quiet, full })),
  ]
  expect([hintFor(beside(0.3)).hint, hintFor(beside(1)).hint]).toEqual(['steady', 'out'])
})
