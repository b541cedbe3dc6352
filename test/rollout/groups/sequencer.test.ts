import { expect, test } from 'bun:test'
import type { Member } from '../../../src/rollout/groups/decide.ts'
import { GroupSequencer, type MemberRollout } from '../../../src/rollout/groups/sequencer.ts'

const routes = ['a', 'b'].map(id => ({ app: { id: 'app' }, fn: { id, name: id, annotations: {} } }))

/** Runs one round for each list of members, and returns what was proposed. */
async function proposalsOf(...rounds: Partial<Member>[][]): Promise<string[]> {
  const proposed: string[] = []
  let [nowMs, members] = [0, [] as Member[]]
  const sequencer = new GroupSequencer(
    { routesWith: () => routes as never, decide: (_, act) => act(members) },
    () => nowMs,
  )
  const rollouts = routes.map(route => ({
    route,
    rollout: { id: 'change' },
    reports: [],
    propose: async ({ type }: { type: string }) => proposed.push(`${type} ${route.fn.id}`),
    restartClock: () => undefined,
  }))
  for (const round of rounds) {
    members = round.map((one, at) => ({ fnId: 'ab'[at], rollout: 'waiting', ...one }) as Member)
    nowMs += 1000
    sequencer.advance(rollouts as unknown as MemberRollout[])
    await Bun.sleep(1)
  }
  return proposed
}

test("a member that exits during another's restart does not get the unproven change", async () => {
  const restarting: Partial<Member>[] = [
    { condition: 'starting', rollout: 'begun' },
    { condition: 'down' },
  ]
  expect(await proposalsOf([{ condition: 'up' }, { condition: 'up' }], restarting)).toEqual([])
  expect(await proposalsOf(restarting)).toEqual(['rollout.finish b'])
})
