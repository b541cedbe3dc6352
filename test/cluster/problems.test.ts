import { expect, test } from 'bun:test'
import { FndError } from '../../src/base/errors.ts'
import type { Peers } from '../../src/cluster/link/types.ts'
import type { ClusterStatus } from '../../src/cluster/members/control.ts'
import { problemHandlers, withProblems } from '../../src/cluster/problems.ts'
import { Problems } from '../../src/health/problems.ts'
import type { Warning } from '../../src/model/warnings/health.ts'

/** Any code must pass, because a newer node may send it. */
const problem = (code: string, message = code): Warning => ({
  code: code as Warning['code'],
  message,
  hint: 'fix it',
})

function nodeWith(...warnings: Warning[]): Problems {
  const problems = new Problems()
  problems.add(() => warnings)
  return problems
}

/**
 * Returns the status of node 1. Each peer (2, 3 and so on) is a node, or the error of calls to it.
 */
function statusOf(own: Problems, others: (Problems | FndError)[], warnings: Warning[] = []) {
  const call: Peers['call'] = async (to, method, head) => {
    const peer = others[to - 2]
    if (!(peer instanceof Problems)) throw peer
    const response = await problemHandlers(peer)[method]?.(
      { from: 1, method, head },
      new Uint8Array(),
    )
    return { head: response?.head, body: response?.body ?? new Uint8Array() }
  }
  const nodes = () => [own, ...others].map((_, at) => ({ id: at + 1, name: `n${at + 1}` }))
  const status = { nodeId: 1, name: 'n1', health: 'healthy', warnings } as unknown as ClusterStatus
  return withProblems({ problems: own, peers: { call }, nodes }, status, true)
}

test('problems name their nodes, and one that several nodes have is listed once', async () => {
  const others = [nodeWith(), nodeWith(problem('a'), problem('b'))]
  expect(await statusOf(nodeWith(problem('a')), others)).toMatchObject({
    health: 'degraded',
    warnings: [
      { code: 'a', message: 'n1 (node 1), n3 (node 3): a', nodes: [1, 3] },
      { code: 'b', message: 'n3 (node 3): b', hint: 'fix it', nodes: [3] },
    ],
  })
})

test('a problem of the whole cluster does not blame the node that reports it', async () => {
  const leader = new Problems()
  leader.addForCluster(() => [problem('copies')])
  expect((await statusOf(nodeWith(), [leader])).warnings).toMatchObject([{ message: 'copies' }])
})

test('an unresponsive peer is reported, unless it is down', async () => {
  const unresponsive = new FndError('peer-outcome-unknown')
  const others = [unresponsive, unresponsive]
  const { warnings } = await statusOf(nodeWith(), others, [{ ...problem('node-down'), nodes: [2] }])
  expect(warnings.map(({ code, nodes }) => [code, nodes])).toEqual([
    ['node-down', [2]],
    ['node-unresponsive', [3]],
  ])
})

test('a slow source of a peer is awaited, and runs once for concurrent requests', async () => {
  const peer = new Problems()
  let runs = 0
  peer.addSlow(() => Bun.sleep(100).then(() => [problem('slow', `run ${++runs}`)]))
  for (const { warnings } of await Promise.all([1, 2].map(() => statusOf(nodeWith(), [peer])))) {
    expect(warnings.map(({ message }) => message)).toEqual(['n2 (node 2): run 1'])
  }
})

test('many problems of one kind are truncated, and hide no other kind', async () => {
  const many = Array.from({ length: 500 }, (_, at) => problem('many', `number ${at}`))
  const { warnings } = await statusOf(nodeWith(...many, problem('rare')), [])
  expect(warnings.slice(20).map(({ message }) => message)).toEqual([
    'n1 (node 1): 480 more warnings with the code many',
    'n1 (node 1): rare',
  ])
})
