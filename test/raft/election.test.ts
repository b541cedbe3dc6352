/**
 * Tests pre-vote (thesis 9.6), check-quorum (6.2, 4.2.3), and elections among members that disagree
 * about the configuration. The scenarios are those of etcd's raft_test.go.
 */
import { describe, expect, test } from 'bun:test'
import { emptyConf, encodeConfChange } from '../../src/raft/core/confchange.ts'
import type { Message, MessageType } from '../../src/raft/core/types.ts'
import { electionTick, entry, Group, Member, to } from './members.ts'

const three = [1, 2, 3]

/** Three voters with different logs: 1 was cut off, 2 is the leader, 3 a follower. */
function groupWithStraggler(options: { preVote: boolean; checkQuorum?: boolean }): Group {
  const group = Group.of(3, options)
  group.campaign(1)
  group.isolate(1)
  group.campaign(2)
  group.propose(2, 'unheard')
  group.heal()
  return group
}

describe('pre-vote', () => {
  test.each(['follower', 'pre-candidate', 'candidate', 'leader'])(
    'a %s responds to a pre-vote and keeps its role, term and vote',
    role => {
      const member = new Member({ id: 1, voters: three, preVote: role === 'pre-candidate' })
      if (role === 'follower') member.step(to(1, 'MsgVote', { from: 3, term: 1 }))
      else if (role === 'leader') member.lead()
      else {
        member.core.campaign()
        member.settle()
      }
      expect<string>(member.role).toBe(role)
      const before = member.core.status()
      const request = { from: 2, term: before.term + 1, logTerm: before.term, index: 42 }
      const [response] = member.step(to(1, 'MsgPreVote', request))
      expect([response?.type, response?.term, response?.reject]).toEqual([
        'MsgPreVoteResp',
        before.term + 1,
        false,
      ])
      expect(member.core.status()).toEqual(before)
    },
  )

  test('a node that cannot win does not raise the term', () => {
    const group = groupWithStraggler({ preVote: true })
    const before = group.terms
    group.tick(1, 5 * electionTick)
    expect(group.terms.slice(1)).toEqual(before.slice(1))
    expect(group.at(1).core.term).toBeLessThanOrEqual(group.at(2).core.term)
  })

  test('a rejection carries the real term, which the pre-candidate adopts', () => {
    const member = new Member({
      id: 1,
      voters: three,
      preVote: true,
      hardState: { term: 2, vote: 0, commit: 0 },
    })
    member.core.campaign()
    member.settle()
    expect<string>(member.role).toBe('pre-candidate')
    member.step(to(1, 'MsgPreVoteResp', { from: 2, term: 7, reject: true }))
    expect([member.role, member.core.term]).toEqual(['follower', 7])
  })

  test('late pre-votes do not count as votes', () => {
    const member = new Member({ id: 1, voters: [1, 2, 3, 4, 5], preVote: true })
    member.core.campaign()
    member.settle()
    for (const from of [2, 3]) member.step(to(1, 'MsgPreVoteResp', { from, term: 1 }))
    expect([member.role, member.core.term]).toEqual(['candidate', 1])
    for (const from of [4, 5]) member.step(to(1, 'MsgPreVoteResp', { from, term: 1 }))
    expect<string>(member.role).toBe('candidate')
  })

  test('a split vote is followed by another election', () => {
    const group = Group.of(3, { preVote: true })
    group.campaign(1)
    group.isolate(1)
    // Both pre-votes are granted before either node requests votes.
    for (const id of [2, 3]) group.at(id).core.campaign()
    group.run()
    expect([...group.roles.slice(1)].sort()).toEqual(['candidate', 'candidate'])
    group.campaign(2)
    expect(group.roles).toEqual(['leader', 'leader', 'follower'])
    expect(group.at(2).core.term).toBe(3)
  })

  test('a partitioned node with a higher term rejoins by responding to the leader', () => {
    // As after enabling pre-vote: 3 raised its term alone, and its log is behind.
    const group = Group.of(3)
    group.campaign(1)
    group.isolate(3)
    group.propose(1, 'some data')
    group.tick(3, 4 * electionTick)
    const members = three.map(id => {
      const { log, hard, appliedIndex } = group.at(id)
      return new Member({
        id,
        voters: three,
        preVote: true,
        log,
        hardState: hard,
        applied: appliedIndex,
      })
    })
    const renewed = new Group(members)
    renewed.isolate(3)
    renewed.campaign(1)
    renewed.heal()
    const high = renewed.at(3).core.term
    expect(high).toBeGreaterThan(renewed.at(1).core.term)
    renewed.tick(1)
    expect(renewed.at(1).core.term).toBe(high)
    renewed.campaign(1)
    renewed.tick(1)
    expect(renewed.roles).toEqual(['leader', 'follower', 'follower'])
    expect(renewed.at(3).appliedTexts).toEqual(['some data'])
  })

  test('with check-quorum, a node in contact with a leader grants nothing', () => {
    const group = Group.of(3, { preVote: true, checkQuorum: true })
    group.campaign(1)
    group.isolate(1)
    group.tick(2, electionTick)
    group.tick(3, electionTick)
    group.campaign(2)
    expect(group.roles.slice(1)).toContain('leader')
    const leader = group.roles[1] === 'leader' ? 2 : 3
    const before = group.at(leader).core.term
    group.heal()
    group.campaign(1)
    expect(group.at(leader).role).toBe('leader')
    expect(group.at(leader).core.term).toBe(before)
  })
})

describe('check-quorum', () => {
  test('a leader in contact with a quorum stays leader', () => {
    const leader = new Member({ id: 1, voters: three, checkQuorum: true })
    leader.lead()
    for (let at = 0; at < 3 * electionTick; at++) {
      leader.step(to(1, 'MsgHeartbeatResp', { from: 2, term: 1 }))
      leader.tick()
    }
    expect<string>(leader.role).toBe('leader')
  })

  test('a leader without a quorum steps down and keeps its term', () => {
    const leader = new Member({ id: 1, voters: three, checkQuorum: true })
    leader.lead()
    leader.tick(2 * electionTick)
    expect([leader.role, leader.core.term, leader.core.lead]).toEqual(['follower', 1, 0])
  })

  test('learners do not count for the quorum', () => {
    const leader = new Member({ id: 1, voters: three, learners: [4, 5], checkQuorum: true })
    leader.lead()
    for (let at = 0; at < 2 * electionTick; at++) {
      for (const from of [4, 5]) leader.step(to(1, 'MsgHeartbeatResp', { from, term: 1 }))
      leader.tick()
    }
    expect<string>(leader.role).toBe('follower')
  })

  test('a node refuses to vote within an election timeout of leader contact', () => {
    const group = Group.of(3, { checkQuorum: true })
    for (const id of [1, 2, 3]) group.tick(id, electionTick - 1)
    group.campaign(1)
    group.campaign(3)
    expect(group.roles).toEqual(['leader', 'follower', 'candidate'])
    // Follower 2 receives nothing more.
    group.isolate(1)
    group.at(2).core.setElectionTimeout(2 * electionTick)
    group.tick(2, electionTick)
    group.campaign(3)
    expect(group.at(3).role).toBe('leader')
    group.heal()
    group.tick(3)
    expect(group.roles).toEqual(['follower', 'follower', 'leader'])
  })

  test('a candidate with a higher term gets unstuck by responding to the leader', () => {
    const group = Group.of(3, { checkQuorum: true })
    group.campaign(1)
    group.isolate(1)
    group.campaign(3)
    group.campaign(3)
    group.heal()
    expect(group.at(3).role).toBe('candidate')
    expect(group.at(3).core.term).toBeGreaterThan(group.at(1).core.term)
    group.tick(1)
    expect(group.at(1).role).toBe('follower')
    expect(group.at(1).core.term).toBe(group.at(3).core.term)
    group.tick(2, electionTick)
    group.campaign(3)
    group.campaign(3)
    expect(group.at(3).role).toBe('leader')
  })

  test('a voter that does not know of its promotion does not campaign', () => {
    const group = new Group([
      new Member({ id: 1, voters: [1, 2], checkQuorum: true }),
      new Member({ id: 2, voters: [1], checkQuorum: true }),
    ])
    group.tick(2, 3 * electionTick)
    expect(group.at(2).role).toBe('follower')
    group.campaign(1)
    expect(group.roles).toEqual(['leader', 'follower'])
    expect(group.at(2).core.lead).toBe(1)
  })

  test.each([
    [false, ['follower', 'follower', 'candidate'], 2],
    [true, ['leader', 'follower', 'follower'], 1],
  ])(
    'a follower cut off from the leader, with pre-vote %p, results in %p',
    (preVote, roles, term) => {
      const group = Group.of(3, { checkQuorum: true, preVote })
      group.campaign(1)
      expect(group.at(1).role).toBe('leader')
      group.cut(1, 3)
      group.at(3).core.setElectionTimeout(electionTick)
      group.tick(3, electionTick)
      group.heal()
      group.tick(1)
      expect([group.roles, group.at(1).core.term]).toEqual([roles, term])
    },
  )
})

describe('campaigning', () => {
  test.each(['conf', 'conf-v2'] as const)('is blocked by an unapplied change of kind %s', kind => {
    const group = Group.of(3)
    group.campaign(1)
    const change = { transition: 'auto', changes: [{ type: 'remove', nodeId: 2 }] } as const
    // Follower 2 learns that the change is committed, but does not apply it yet.
    group.filter(({ to: id }) => id !== 2)
    group.at(1).core.proposeConf(kind, change)
    group.run()
    expect(group.at(1).conf.voters).toEqual([1, 3])
    const held = new Member({ id: 2, voters: three, committedBytesMax: 1, log: group.at(2).log })
    const { log, core } = group.at(1)
    const entries = log.entries(2, log.lastIndex + 1, Infinity)
    const append = { from: 1, term: 1, index: 1, logTerm: 1, entries, commit: core.commit }
    held.core.step(to(2, 'MsgApp', append))
    const ready = held.core.ready()
    held.log.persist(ready ?? { snapshot: undefined, entries: [] })
    expect(ready?.committed.map(({ index }) => index)).toEqual([1])
    held.core.advance()
    for (let at = 0; at < 3 * electionTick; at++) held.core.tick()
    held.core.campaign()
    held.core.step(to(2, 'MsgTimeoutNow', { from: 1, term: 1 }))
    expect([held.role, held.core.term]).toEqual(['follower', 1])
    held.settle()
    held.core.campaign()
    // It is no longer a voter.
    expect(held.role).toBe('follower')
  })

  test('is not for learners or non-members, but a learner still votes', () => {
    const learner = new Member({ id: 2, voters: [1], learners: [2] })
    learner.core.campaign()
    learner.tick(3 * electionTick)
    learner.core.step(to(2, 'MsgTimeoutNow', { from: 1, term: 0 }))
    expect([learner.role, learner.core.term]).toEqual(['follower', 0])
    const [response] = learner.step(to(2, 'MsgVote', { from: 1, term: 2 }))
    expect([response?.type, response?.reject]).toEqual(['MsgVoteResp', false])
    const stranger = new Member({ id: 9, voters: [1] })
    stranger.tick(3 * electionTick)
    expect(stranger.role).toBe('follower')
  })

  test('is blocked by a pending snapshot', () => {
    const member = new Member({ id: 1, voters: three })
    const confState = { ...emptyConf, voters: three }
    const snapshot = { index: 11, term: 11, confState, data: '' }
    member.core.step(to(1, 'MsgSnap', { from: 2, term: 11, snapshot }))
    member.core.campaign()
    expect(member.role).toBe('follower')
    member.settle()
    member.core.campaign()
    expect(member.role).toBe('candidate')
  })

  test('a new leader accepts no change until all earlier entries are applied', () => {
    const leader = new Member({
      id: 1,
      voters: three,
      terms: [1],
      hardState: { term: 1, vote: 0, commit: 0 },
    })
    leader.lead()
    const change = { transition: 'auto', changes: [{ type: 'add-voter', nodeId: 4 }] } as const
    leader.core.proposeConf('conf', change)
    leader.settle()
    const kinds = () =>
      leader.log.entries(1, leader.log.lastIndex + 1, Infinity).map(({ kind }) => kind)
    expect(kinds()).toEqual(['normal', 'normal', 'normal'])
    leader.acknowledge([2])
    leader.core.proposeConf('conf', change)
    leader.settle()
    expect(kinds().at(-1)).toBe('conf')
    // Only one change is accepted at a time.
    leader.core.proposeConf('conf', change)
    leader.settle()
    expect(kinds().at(-1)).toBe('normal')
  })

  test('a change that would fail when applied is refused', () => {
    const leader = new Member({ id: 1, voters: [1] })
    leader.lead()
    leader.settle()
    const none = { transition: 'auto', changes: [{ type: 'remove', nodeId: 1 }] } as const
    leader.core.proposeConf('conf-v2', none)
    leader.settle()
    expect(leader.conf.voters).toEqual([1])
    const foreign = { ...entry(0, 0), kind: 'conf' as const, bytes: new Uint8Array([250]) }
    leader.step(to(1, 'MsgProp', { from: 2, entries: [foreign] }))
    expect(leader.applied.map(({ kind }) => kind)).toEqual(['normal', 'normal', 'normal'])
  })
})

describe('a membership change that not all members know is committed', () => {
  const change = (type: 'add-voter' | 'remove', nodeId: number) =>
    ({ transition: 'auto', changes: [{ type, nodeId }] }) as const

  test.each([true, false])(
    'a leader that crashed after it is elected by the new member (pre-vote %p)',
    preVote => {
      const options = { voters: [1], learners: [2], preVote }
      const group = new Group([1, 2].map(id => new Member({ id, ...options })))
      group.campaign(1)
      const [leader, added] = [group.at(1), group.at(2)]
      group.filter(({ type, commit }) => type !== 'MsgApp' || commit < 2)
      leader.core.proposeConf('conf-v2', change('add-voter', 2))
      group.run()
      expect([leader.conf.voters, added.conf.voters]).toEqual([[1, 2], [1]])
      // An entry was in flight when the leader crashed, before the leader had persisted it.
      added.step(
        to(2, 'MsgApp', { from: 1, term: 1, index: 2, logTerm: 1, entries: [entry(3, 1)] }),
      )
      leader.restart()
      group.heal()
      group.campaign(1)
      expect(leader.role).not.toBe('leader')
      expect(added.conf.voters).toEqual([1, 2])
      group.campaign(2)
      expect(added.role).toBe('leader')
      group.propose(2, 'some data')
      expect([leader.appliedTexts, added.appliedTexts]).toEqual([['some data'], ['some data']])
    },
  )

  test.each([true, false])('is learned from the removed member (pre-vote %p)', preVote => {
    const group = Group.of(2, { preVote })
    group.campaign(1)
    const [left, stays] = [group.at(1), group.at(2)]
    const isLate = ({ commit, entries }: Message) => commit > 1 || (entries[0]?.index ?? 0) > 2
    group.filter(sent => sent.type !== 'MsgApp' || !isLate(sent))
    left.core.proposeConf('conf-v2', change('remove', 1))
    // Its log is longer, so it refuses its vote, which still appears to be needed.
    left.core.propose([new Uint8Array(1)])
    group.run()
    group.heal()
    expect([left.core.lastIndex, stays.core.lastIndex]).toEqual([3, 2])
    expect([left.conf.voters, left.role]).toEqual([[2], 'follower'])
    expect(stays.conf.voters).toEqual([1, 2])
    group.campaign(2)
    expect(stays.conf.voters).toEqual([2])
    group.campaign(2)
    expect(stays.role).toBe('leader')
  })

  test('stops a campaign under the old configuration once it is learned', () => {
    const member = new Member({ id: 2, voters: three })
    const bytes = encodeConfChange(change('remove', 1))
    const entries = [entry(1, 1), { ...entry(2, 1), kind: 'conf-v2' as const, bytes }]
    member.step(to(2, 'MsgApp', { from: 1, term: 1, entries }))
    member.core.campaign()
    member.settle()
    expect(member.role).toBe('candidate')
    const rejection = to(2, 'MsgVoteResp', { from: 1, term: 2, reject: true, context: 2 })
    member.core.step(rejection)
    expect([member.role, member.core.commit]).toEqual(['follower', 2])
    member.settle()
    expect(member.conf.voters).toEqual([2, 3])
  })

  test('is not learned from a log that differs', () => {
    const member = new Member({ id: 1, voters: three, terms: [1, 2, 2] })
    const request = { from: 2, term: 4, index: 3, logTerm: 3, context: 3 }
    member.step(to(1, 'MsgVote', request))
    expect(member.core.commit).toBe(0)
    member.step(to(1, 'MsgVote', { ...request, term: 5, index: 2, logTerm: 2, context: 9 }))
    expect(member.core.commit).toBe(2)
  })
})

describe('ignored messages', () => {
  const own: MessageType[] = ['MsgAppResp', 'MsgVoteResp', 'MsgHeartbeatResp', 'MsgApp', 'MsgVote']
  test.each(own)('%s from the node itself', type => {
    const member = new Member({ id: 1, voters: three })
    expect(member.core.step(to(1, type, { from: 1, term: 1 }))).toBe('not-known-peer')
  })

  test('responses from non-members, and local message types', () => {
    const member = new Member({ id: 1, voters: three })
    expect(member.core.step(to(1, 'MsgVoteResp', { from: 9, term: 5 }))).toBe('not-known-peer')
    expect(member.core.step(to(1, 'MsgHup', { from: 2, term: 5 }))).toBe('local-message')
    expect(member.core.term).toBe(0)
  })
})
