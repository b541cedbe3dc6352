/** Tests whole groups through outages, slow followers and restarts. */
import { expect, test } from 'bun:test'
import { electionTick, Group, to } from './members.ts'

function groupLedByFirst(size: number): Group {
  const group = Group.of(size, { preVote: true, checkQuorum: true })
  group.campaign(1)
  expect(group.at(1).role).toBe('leader')
  return group
}

test('a leader that reaches only a minority steps down, and commits nothing', () => {
  const group = groupLedByFirst(5)
  group.isolate(3, 4, 5)
  group.propose(1, 'lost')
  group.tick(1, 2 * electionTick)
  expect(group.at(1).role).not.toBe('leader')
  expect([group.at(1).appliedTexts, group.at(2).appliedTexts]).toEqual([[], []])
})

test('a follower gets entries after a snapshot whose transfer was never reported', () => {
  const group = groupLedByFirst(3)
  const leader = group.at(1)
  const stateOfThird = () => leader.core.status().progress.get(3)?.state
  group.isolate(3)
  for (const text of ['a', 'b', 'c']) group.propose(1, text)
  leader.compact()
  const { term } = leader.core.status()
  leader.core.reportUnreachable(3)
  const sent = leader.step(to(1, 'MsgHeartbeatResp', { from: 3, term }))
  expect(sent.map(({ type }) => type)).toEqual(['MsgSnap'])
  expect(stateOfThird()).toBe('snapshot')

  leader.step(to(1, 'MsgAppResp', { from: 3, term, index: leader.core.lastIndex }))
  expect(stateOfThird()).toBe('replicate')
  expect(leader.propose('d').filter(message => message.to === 3)).toHaveLength(1)
})

test('entries survive the restart of every member, one after the other', () => {
  const group = groupLedByFirst(3)
  for (const id of [2, 3]) {
    group.isolate(id)
    group.propose(1, `without ${id}`)
    group.at(id).restart()
    group.heal()
    group.tick(1)
  }
  group.at(1).restart()
  for (const id of [2, 3]) group.tick(id, 2 * electionTick)
  const leaderId = group.roles.indexOf('leader') + 1
  group.propose(leaderId, 'after')
  for (const id of [1, 2, 3])
    expect(group.at(id).appliedTexts).toEqual(['without 2', 'without 3', 'after'])
})
