/** The candidate and pre-candidate roles: counts votes until it wins, loses or finds a leader. */

import { campaign, learnCommit } from './election.ts'
import { stepFollower } from './follower.ts'
import { becomeLeader } from './leader.ts'
import { voteResult } from './quorum.ts'
import type { RaftState } from './state.ts'
import type { Message, ProposalRefusal } from './types.ts'

export function stepCandidate(state: RaftState, received: Message): ProposalRefusal | undefined {
  switch (received.type) {
    case 'MsgProp':
      return 'no-leader'
    case 'MsgApp':
    case 'MsgHeartbeat':
    case 'MsgSnap':
      state.becomeFollower(received.term, received.from)
      return stepFollower(state, received)
    case 'MsgPreVoteResp':
    case 'MsgVoteResp': {
      // Safe however late it arrives: commits are final, and vote requests describe a durable log.
      if (received.reject) learnCommit(state, received.context)
      // A late pre-vote must not count as a vote.
      const isPre = received.type === 'MsgPreVoteResp'
      if (state.role === (isPre ? 'pre-candidate' : 'candidate')) countVote(state, received)
      return undefined
    }
    default:
      return undefined
  }
}

function countVote(state: RaftState, { from, reject }: Message): void {
  if (!state.votes.has(from)) state.votes.set(from, !reject)
  const { voters, votersOutgoing } = state.conf
  const result = voteResult(voters, votersOutgoing, id => state.votes.get(id))
  if (result === 'won') {
    if (state.role === 'pre-candidate') campaign(state, 'election')
    else becomeLeader(state)
  } else if (result === 'lost') state.becomeFollower(state.term, 0)
}
