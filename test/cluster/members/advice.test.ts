/** Tests the advice that an operator gets in each state of a cluster. */
import { describe, expect, test } from 'bun:test'
import { type AdviceInput, advise } from '../../../src/cluster/members/advice.ts'
import type { NodeReport } from '../../../src/cluster/members/control.ts'
import type { WarningCode } from '../../../src/model/warnings/warning-table.ts'

function node(id: number, fields: Partial<NodeReport> = {}): NodeReport {
  return {
    id,
    uuid: `u${id}`,
    name: `n${id}`,
    role: id === 1 ? 'leader' : 'voter',
    state: 'active',
    health: 'up',
    peerAddress: `10.0.0.${id}:8081`,
    apiUrl: '',
    version: '1',
    commandVersion: 1,
    joinedMs: 0,
    lag: 0,
    rttMs: 1,
    silentMs: 1,
    problem: undefined,
    skewMs: 0,
    ...fields,
  }
}

function findings(nodes: readonly NodeReport[], fields: Partial<AdviceInput> = {}): AdviceInput {
  return {
    selfId: 1,
    leaderId: 1,
    voters: nodes.filter(one => one.role !== 'learner').map(one => one.id),
    votersOutgoing: [],
    nodes,
    votersMax: 5,
    backlog: 0,
    ...fields,
  }
}

const codes = (found: AdviceInput) => advise(found).warnings.map(warning => warning.code)

test('a wiped node is distinguished from one that is not running', () => {
  const nodes = [node(1), node(2), node(3, { health: 'down' })]
  const hintOf = (maybeWiped: number[]) => advise(findings(nodes, { maybeWiped })).warnings[0]?.hint
  expect(hintOf([])).toStartWith('start fnd there')
  expect(hintOf([3])).toMatch(/probably wiped.*without --join.*rm --force 3/)
})
test('healthy clusters of one, three and four nodes get no advice', () => {
  for (const nodes of [
    [node(1)],
    [node(1), node(2), node(3)],
    [node(1), node(2), node(3), node(4, { role: 'learner' })],
  ]) {
    expect(advise(findings(nodes))).toMatchObject({ health: 'healthy', warnings: [] })
  }
})

describe('without a majority', () => {
  const lost = findings([node(1), node(2, { health: 'down' }), node(3, { health: 'down' })], {
    leaderId: undefined,
  })

  test('the first finding says how many are missing and what to do', () => {
    const { health, votersAlive, quorum, warnings } = advise(lost)
    expect({ health, votersAlive, quorum }).toEqual({
      health: 'no-quorum',
      votersAlive: 1,
      quorum: 2,
    })
    expect(warnings[0]?.message).toBe('1 of 3 voters can be reached from this node, 2 are needed')
    expect(warnings[0]?.hint).toContain('n2 (node 2, 10.0.0.2:8081), n3 (node 3, 10.0.0.3:8081)')
    expect(warnings[0]?.hint).toContain('fnd recover')
  })

  test('no advice requires a majority', () => {
    for (const { hint } of advise(lost).warnings) expect(hint).not.toContain('nodes rm')
  })

  test('a joint configuration needs both its majorities', () => {
    const nodes = [node(1), node(2, { health: 'down' }), node(3, { health: 'down' }), node(4)]
    const joint = { voters: [1, 4], votersOutgoing: [1, 2, 3] }
    expect(advise(findings(nodes, joint)).health).toBe('no-quorum')
  })
})

describe('with a majority', () => {
  test('a voter that is down is reported, with the lost fault tolerance', () => {
    const down = node(3, { health: 'down', problem: 'connection refused' })
    const { health, warnings } = advise(findings([node(1), node(2), down]))
    expect(health).toBe('degraded')
    expect(warnings.map(warning => warning.code)).toEqual(['voter-down', 'no-spare'])
    expect(warnings[0]?.message).toContain('cannot be reached: connection refused')
    expect(warnings[0]?.hint).toContain('fnd nodes rm --force 3')
  })

  test('a learner that is down does not reduce fault tolerance', () => {
    const nodes = [node(1), node(2), node(3), node(4, { role: 'learner', health: 'down' })]
    expect(codes(findings(nodes))).toEqual(['node-down'])
  })

  test.each([
    ['slow', { health: 'slow', lag: 90_000 }, 'node-behind'],
    ['leaving', { state: 'leaving' }, 'node-leaving'],
    ['replaced', { state: 'replaced', health: 'down' }, 'node-replaced'],
    ['ahead in time', { skewMs: 5000 }, 'clock-skew'],
    ['behind in time', { skewMs: -5000 }, 'clock-skew'],
  ] satisfies [string, Partial<NodeReport>, WarningCode][])(
    'reports a %s node',
    (_, fields, code) => {
      const nodes = [node(1), node(2), node(3), node(4, { role: 'learner', ...fields })]
      expect(codes(findings(nodes))).toEqual([code])
    },
  )

  test('a drained node is not reported', () => {
    expect(codes(findings([node(1), node(2), node(3, { state: 'draining' })]))).toEqual([])
  })

  test('two voters, or one voter among several nodes, are reported', () => {
    expect(codes(findings([node(1), node(2)]))).toEqual(['no-spare'])
    const learner = node(2, { role: 'learner' })
    expect(codes(findings([node(1), learner]))).toEqual(['one-voter'])
    expect(codes(findings([node(1), learner], { votersMax: 1 }))).toEqual([])
  })

  test('an election and a backlog of changes are reported', () => {
    const three = [node(1), node(2), node(3)]
    expect(codes(findings(three, { leaderId: undefined }))).toEqual(['no-leader'])
    expect(codes(findings(three, { backlog: 50_000 }))).toEqual(['apply-backlog'])
  })
})

test.each([
  [[0, 9000, 9100], [1]],
  [
    [0, 1500, -1500],
    [2, 3],
  ],
  [[0, 1900, 0], []],
])('with clock offsets of %j ms, nodes %j are reported', (skews, wrong) => {
  const nodes = skews.map((skewMs, at) => node(at + 1, { skewMs }))
  expect(advise(findings(nodes)).warnings.flatMap(warning => warning.nodes)).toEqual(wrong)
})

test('mixed versions degrade the health only after an hour', () => {
  const nodes = [node(1), node(2), node(3, { version: '2' })]
  const healthAfter = (mixedForMs: number) => advise(findings(nodes, { mixedForMs })).health
  expect([3_599_999, 3_600_000].map(healthAfter)).toEqual(['healthy', 'degraded'])
})

test('differences in release or command version are reported', () => {
  for (const fields of [{ version: '2' }, { commandVersion: 2 }]) {
    expect(codes(findings([node(1), node(2), node(3, fields)]))).toEqual(['mixed-versions'])
  }
})
