/** Tests which nodes become voters; `autopilot-model.test.ts` covers random histories. */
import { describe, expect, test } from 'bun:test'
import {
  type Action,
  plan,
  planDemotion,
  planPromotion,
} from '../../../src/cluster/members/autopilot.ts'
import { type Scenario, settle, viewOf } from './autopilot-world.ts'

/** Formats the final configuration: `1,2,3+4` is voters + learners, and `*` marks the leader. */
function finalConfig(scenario: Scenario): string {
  return settle(scenario).text
}

function stepsOf(scenario: Scenario): Action[] {
  return settle(scenario).steps
}

describe('the number of voters', () => {
  test.each([
    [{ voters: [1], rows: 1 }, '*1'],
    [{ voters: [1], rows: 2 }, '*1+2'],
    [{ voters: [1], rows: 3 }, '*1,2,3'],
    [{ voters: [1], rows: 4 }, '*1,2,3+4'],
    [{ voters: [1, 2, 3], rows: 5 }, '*1,2,3,4,5'],
    [{ voters: [1, 2, 3], rows: 6 }, '*1,2,3,4,5+6'],
    [{ voters: [1, 2, 3, 4, 5], rows: 7, votersMax: 7 }, '*1,2,3,4,5,6,7'],
    [{ voters: [1], rows: 9, votersMax: 7 }, '*1,2,3,4,5,6,7+8,9'],
    [{ voters: [1, 2, 3, 4, 5, 6, 7], rows: 7, votersMax: 5 }, '*1,2,3,4,5+6,7'],
    [{ voters: [1, 2, 3, 4, 5], rows: 5, votersMax: 1 }, '*1+2,3,4,5'],
  ] satisfies [Scenario, string][])('%j converges to %s', (scenario, end) => {
    expect(finalConfig(scenario)).toBe(end)
  })

  test('a leader with a high id stays a voter', () => {
    expect(finalConfig({ voters: [1, 2, 3, 4, 5], rows: 5, votersMax: 3, leader: 5 })).toBe(
      '1,2,*5+3,4',
    )
  })

  test('several voters are added in one joint change', () => {
    const steps = stepsOf({ voters: [1], rows: 3, learners: [2, 3] })
    expect(steps).toHaveLength(1)
    expect(steps[0]).toMatchObject({
      type: 'change',
      change: {
        transition: 'auto',
        changes: [
          { type: 'add-voter', nodeId: 2 },
          { type: 'add-voter', nodeId: 3 },
        ],
      },
    })
  })

  test.each([
    ['behind', { lag: 100_000 }],
    ['silent', { silentMs: 5000, healthyForMs: undefined }],
    ['back for a moment only', { healthyForMs: 10 }],
  ])('a learner that is %s is not promoted', (_, health) => {
    expect(finalConfig({ voters: [1], rows: 3, learners: [2, 3], health: { 3: health } })).toBe(
      '*1+2,3',
    )
  })
})

const dead = { silentMs: 3_600_000, healthyForMs: undefined, lag: 9 }
const suspect = { silentMs: 20_000, healthyForMs: undefined, lag: 9 }

describe('a lost voter', () => {
  test('is replaced by a learner in one step', () => {
    const scenario = { voters: [1, 2, 3], rows: 4, learners: [4], health: { 3: dead } }
    expect(finalConfig(scenario)).toBe('*1,2,4+3')
    expect(stepsOf(scenario)).toMatchObject([
      {
        change: {
          changes: [
            { type: 'add-learner', nodeId: 3 },
            { type: 'add-voter', nodeId: 4 },
          ],
        },
      },
    ])
  })

  test('is not replaced before it counts as dead', () => {
    const scenario = { voters: [1, 2, 3], rows: 4, learners: [4], health: { 3: suspect } }
    expect(finalConfig(scenario)).toBe('*1,2,3+4')
  })

  test('stays a voter if there is no learner', () => {
    expect(finalConfig({ voters: [1, 2, 3], rows: 3, health: { 3: dead } })).toBe('*1,2,3')
    const five = { voters: [1, 2, 3, 4, 5], rows: 5, health: { 4: dead, 5: dead } }
    expect(finalConfig(five)).toBe('*1,2,3,4,5')
  })

  test('with two dead voters and one learner, one is replaced', () => {
    const health = { 4: dead, 5: dead }
    const scenario = { voters: [1, 2, 3, 4, 5], rows: 6, learners: [6], health }
    expect(finalConfig(scenario)).toBe('*1,2,3,4,6+5')
  })

  test('a wiped node is replaced by its new identity, and its row is deleted', () => {
    const health = { 3: dead }
    const states = { 3: 'replaced' } as const
    expect(finalConfig({ voters: [1, 2, 3], rows: 4, health, states })).toBe('*1,2,4')
    const alone = { voters: [1, 2, 3], rows: 3, health, states }
    expect(finalConfig(alone)).toBe('*1,2,3')
    // Rows 1, 2 and 4 are left.
    expect(settle({ voters: [1, 2, 3], rows: 4, health, states }).rowIds).toEqual([1, 2, 4])
  })

  test('nothing changes while no majority is reachable', () => {
    const health = { 2: dead, 3: dead }
    const view = viewOf({ voters: [1, 2, 3], rows: 4, learners: [4], health })
    expect(plan(view)).toBeUndefined()
  })
})

describe('leaving and draining', () => {
  test('a follower leaves, and its row is deleted', () => {
    const scenario = {
      voters: [1, 2, 3],
      rows: 4,
      learners: [4],
      states: { 3: 'leaving' },
    } as const
    expect(finalConfig(scenario)).toBe('*1,2,4')
    expect(settle(scenario).rowIds).toEqual([1, 2, 4])
  })

  test('the leader transfers leadership first', () => {
    const scenario = { voters: [1, 2, 3, 4, 5], rows: 5, states: { 1: 'leaving' } } as const
    expect(stepsOf(scenario).map(step => step.type)).toEqual(['transfer', 'change', 'remove-row'])
    expect(finalConfig(scenario)).toBe('*2,3,4+5')
  })

  test('when one of three leaves, both others stay voters', () => {
    expect(finalConfig({ voters: [1, 2, 3], rows: 3, states: { 3: 'leaving' } })).toBe('*1,2')
    expect(finalConfig({ voters: [1, 2], rows: 2 })).toBe('*1,2')
    expect(finalConfig({ voters: [1, 2], rows: 3 })).toBe('*1,2,3')
  })

  test('either of two nodes may leave, including the leader', () => {
    expect(finalConfig({ voters: [1, 2], rows: 2, states: { 2: 'leaving' } })).toBe('*1')
    expect(finalConfig({ voters: [1, 2], rows: 2, states: { 1: 'leaving' } })).toBe('*2')
  })

  test('the only voter hands over to a learner through a two-voter step', () => {
    const scenario = { voters: [1], rows: 2, learners: [2], states: { 1: 'leaving' } } as const
    expect(finalConfig(scenario)).toBe('*2')
    expect(stepsOf(scenario).map(step => step.type)).toEqual([
      'change',
      'transfer',
      'change',
      'remove-row',
    ])
  })

  test('the last node cannot leave', () => {
    expect(finalConfig({ voters: [1], rows: 1, states: { 1: 'leaving' } })).toBe('*1')
  })

  test('a node that is needed for the quorum stays until another is back', () => {
    const scenario = { voters: [1, 2, 3], rows: 3, health: { 3: dead }, states: { 2: 'leaving' } }
    expect(finalConfig(scenario as Scenario)).toBe('*1,2,3')
  })

  test('an operator can remove a dead node without a replacement', () => {
    const scenario = { voters: [1, 2, 3], rows: 3, health: { 3: dead }, states: { 3: 'leaving' } }
    expect(finalConfig(scenario as Scenario)).toBe('*1,2')
  })

  test('a member without a row is removed', () => {
    expect(finalConfig({ voters: [1, 2, 3], rows: 2 })).toBe('*1,2')
    expect(finalConfig({ voters: [1], learners: [2], rows: 1 })).toBe('*1')
  })

  test('a draining voter is swapped with a learner, if there is one', () => {
    const states = { 3: 'draining' } as const
    expect(finalConfig({ voters: [1, 2, 3], rows: 4, learners: [4], states })).toBe('*1,2,4+3')
    expect(finalConfig({ voters: [1, 2, 3], rows: 3, states })).toBe('*1,2,3')
  })

  test('a draining leader transfers leadership and does not regain it', () => {
    const scenario = { voters: [1, 2, 3], rows: 3, states: { 1: 'draining' } } as const
    expect(finalConfig(scenario)).toBe('1,*2,3')
  })

  test('five voters with one dead and one leaving become three', () => {
    const scenario = {
      voters: [1, 2, 3, 4, 5],
      rows: 5,
      health: { 4: dead },
      states: { 5: 'leaving' },
    } as const
    expect(finalConfig(scenario)).toBe('*1,2,3+4')
  })
})

describe('the command version', () => {
  test('is raised when every node supports it', () => {
    const newer = { 1: 4, 2: 4, 3: 4 }
    expect(stepsOf({ voters: [1, 2, 3], rows: 3, commandVersions: newer })).toMatchObject([
      { type: 'raise-version', version: 4 },
    ])
    const mixed = { 1: 4, 2: 4, 3: 3 }
    expect(stepsOf({ voters: [1, 2, 3], rows: 3, commandVersions: mixed })).toEqual([])
    const withDead = { voters: [1, 2, 3], rows: 3, commandVersions: mixed, health: { 3: dead } }
    expect(stepsOf(withDead)).toEqual([])
  })
})

describe('operator requests', () => {
  const four = { voters: [1, 2, 3], rows: 4, learners: [4] }

  test('promote swaps out the worst voter, and is not undone', () => {
    const planned = planPromotion(viewOf(four), 4)
    expect(planned).toMatchObject({
      ok: true,
      change: {
        changes: [
          { type: 'add-learner', nodeId: 3 },
          { type: 'add-voter', nodeId: 4 },
        ],
      },
    })
    expect(finalConfig({ voters: [1, 2, 4], rows: 4, learners: [3] })).toBe('*1,2,4+3')
  })

  test('demote swaps in a learner, and is not undone', () => {
    const planned = planDemotion(viewOf(four), 2)
    expect(planned).toMatchObject({
      ok: true,
      change: {
        changes: [
          { type: 'add-learner', nodeId: 2 },
          { type: 'add-voter', nodeId: 4 },
        ],
      },
    })
    expect(finalConfig({ voters: [1, 3, 4], rows: 4, learners: [2] })).toBe('*1,3,4+2')
    expect(planDemotion(viewOf({ voters: [1, 2], rows: 2 }), 2)).toMatchObject({
      change: { changes: [{ type: 'add-learner', nodeId: 2 }] },
    })
  })

  test.each([
    [{ ...four, isBusy: true }, 4, 'cluster-busy'],
    [four, 9, 'node-not-found'],
    [four, 2, 'node-is-voter'],
    [{ ...four, states: { 4: 'draining' } }, 4, 'node-draining'],
    [{ ...four, health: { 4: dead } }, 4, 'node-unreachable'],
    [{ ...four, health: { 4: { lag: 5000 } } }, 4, 'node-behind'],
    [{ voters: [1], rows: 2, learners: [2] }, 2, 'voters-even'],
  ] satisfies [Scenario, number, string][])('promote, %j, %d: %s', (scenario, id, refusal) => {
    expect(planPromotion(viewOf(scenario), id)).toMatchObject({ ok: false, refusal })
  })

  test.each([
    [{ ...four, isBusy: true }, 2, 'cluster-busy'],
    [four, 9, 'node-not-found'],
    [four, 4, 'node-is-learner'],
    [four, 1, 'node-is-leader'],
    [{ voters: [1, 2, 3], rows: 3 }, 2, 'no-successor'],
    [{ voters: [1, 2, 3], rows: 4, learners: [4], health: { 4: dead } }, 2, 'no-successor'],
  ] satisfies [Scenario, number, string][])('demote, %j, %d: %s', (scenario, id, refusal) => {
    expect(planDemotion(viewOf(scenario), id)).toMatchObject({ ok: false, refusal })
  })
})
