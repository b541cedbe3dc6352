/** Starts elections and handles vote requests (thesis 3.4, 3.6, 9.6). */
import { votersOf } from './confchange.ts'
import type { RaftState } from './state.ts'
import type { Message } from './types.ts'

/** The kind of election: after a timeout, with or without pre-vote, or for a transfer. */
export type Campaign = 'pre-election' | 'election' | 'transfer'

/**
 * Starts an election unless it cannot be won or may be unsafe: while a committed configuration
 * change is unapplied, this node does not know who the voters are.
 */
export function startElection(state: RaftState, isTransfer: boolean): void {
  if (state.role === 'leader' || !state.isElectable || state.log.hasUnappliedConfChange()) return
  if (isTransfer) campaign(state, 'transfer')
  else campaign(state, state.config.preVote ? 'pre-election' : 'election')
}

/** Requests votes from the other voters. This node's own vote counts once it is durable. */
export function campaign(state: RaftState, kind: Campaign): void {
  const isPre = kind === 'pre-election'
  if (isPre) state.becomePreCandidate()
  else state.becomeCandidate()
  const term = isPre ? state.term + 1 : state.term
  const { lastIndex, lastTerm } = state.log
  for (const id of votersOf(state.conf)) {
    if (id === state.id) state.send(isPre ? 'MsgPreVoteResp' : 'MsgVoteResp', id, { term })
    else {
      const isTransfer = kind === 'transfer'
      const context = state.log.commit
      const fields = { term, index: lastIndex, logTerm: lastTerm, isTransfer, context }
      state.send(isPre ? 'MsgPreVote' : 'MsgVote', id, fields)
    }
  }
}

/**
 * Whether to ignore a vote request: this node has an active leader, so the sender is partitioned
 * or was removed (6.2, 4.2.3). Requests caused by a leadership transfer are never ignored.
 */
export function isDisruptive(state: RaftState, request: Message): boolean {
  const hasActiveLeader =
    state.config.checkQuorum &&
    state.lead !== 0 &&
    state.electionElapsed < state.config.electionTick
  return hasActiveLeader && !request.isTransfer
}

/** Handles `MsgVote` and `MsgPreVote`. Learners vote too: they may be voters without knowing it. */
export function handleVoteRequest(state: RaftState, request: Message): void {
  // Logs that share an entry share all earlier ones, so the commit index carries over up to there.
  const isShared = state.log.term(request.index) === request.logTerm
  if (isShared) learnCommit(state, Math.min(request.context, request.index))
  const isPre = request.type === 'MsgPreVote'
  const responseType = isPre ? 'MsgPreVoteResp' : 'MsgVoteResp'
  const mayVote =
    state.vote === request.from ||
    (state.vote === 0 && state.lead === 0) ||
    (isPre && request.term > state.term)
  if (mayVote && state.log.isUpToDate(request.index, request.logTerm)) {
    state.send(responseType, request.from, { term: request.term })
    if (isPre) return
    state.electionElapsed = 0
    state.vote = request.from
  } else {
    const context = isShared ? Math.min(state.log.commit, request.index) : 0
    state.send(responseType, request.from, { reject: true, context })
  }
}

/**
 * Raises the commit index to one reported by another member. Election messages carry it because a
 * membership change takes effect only where it is applied. If the leader crashes or leaves just
 * then, a node that has not applied the change may be needed as voter or candidate while its stale
 * configuration prevents that, and no node could win. This follows raft-rs; etcd does not do it.
 */
export function learnCommit(state: RaftState, index: number): void {
  if (state.role === 'leader' || index <= state.log.commit) return
  state.log.commitTo(index)
  const isElecting = state.role !== 'follower'
  // The voters of this election may just have changed.
  if (isElecting && state.log.hasUnappliedConfChange()) state.becomeFollower(state.term, 0)
}
