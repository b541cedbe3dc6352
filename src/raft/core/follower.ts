/** The follower role: handles the leader's messages, and forwards requests meant for the leader. */
import { isMember, trackerOf } from './confchange.ts'
import { startElection } from './election.ts'
import type { RaftState } from './state.ts'
import type { Message, ProposalRefusal, Snapshot } from './types.ts'

export function stepFollower(state: RaftState, received: Message): ProposalRefusal | undefined {
  switch (received.type) {
    case 'MsgProp':
      return forwardProposal(state, received)
    case 'MsgApp':
    case 'MsgHeartbeat':
    case 'MsgSnap':
      state.follow(received.from)
      state.electionElapsed = 0
      handleLeaderMessage(state, received)
      return undefined
    case 'MsgTransferLeader':
      // `from` remains the transfer target, which may already be the leader.
      if (state.lead !== 0 && state.lead !== received.from) {
        state.messages.push({ ...received, to: state.lead, term: state.term })
      }
      return undefined
    case 'MsgTimeoutNow':
      startElection(state, true)
      return undefined
    case 'MsgReadIndexResp':
      state.reads.handleResponse(received.context, received.index, received.rejectHint || undefined)
      return undefined
    default:
      return undefined
  }
}

function forwardProposal(state: RaftState, received: Message): ProposalRefusal | undefined {
  // The proposer may be the leader by now; retrying is up to it.
  if (state.lead === 0 || state.lead === received.from) return 'no-leader'
  state.messages.push({ ...received, to: state.lead })
  return undefined
}

function handleLeaderMessage(state: RaftState, received: Message): void {
  if (received.type === 'MsgApp') handleAppend(state, received)
  else if (received.type === 'MsgSnap') handleSnapshot(state, received)
  else {
    state.log.commitTo(received.commit)
    state.send('MsgHeartbeatResp', received.from, { context: received.context })
  }
}

function handleAppend(state: RaftState, received: Message): void {
  const { log } = state
  if (received.index < log.commit) {
    // A stale message. Everything up to the commit index already matches the leader.
    state.send('MsgAppResp', received.from, { index: log.commit })
    return
  }
  const last = log.merge(received.index, received.logTerm, received.entries, received.commit)
  if (last !== undefined) {
    state.send('MsgAppResp', received.from, { index: last })
    return
  }
  const hint = log.findConflict(Math.min(received.index, log.lastIndex), received.logTerm)
  state.send('MsgAppResp', received.from, {
    index: received.index,
    reject: true,
    rejectHint: hint.index,
    logTerm: hint.term,
  })
}

function handleSnapshot(state: RaftState, { from, snapshot }: Message): void {
  if (snapshot !== undefined) restore(state, snapshot)
  // The response is sent only once that index is durable, through the snapshot or an earlier write.
  state.send('MsgAppResp', from, { index: state.log.commit })
}

/** Restores a snapshot, unless it is stale, omits this node, or the log has its last entry. */
function restore(state: RaftState, snapshot: Snapshot): void {
  const { log } = state
  const { index, term, confState } = snapshot
  if (index <= log.commit || !isMember(confState, state.id)) return
  if (log.term(index) === term) {
    log.commitTo(index)
    return
  }
  log.restore(snapshot)
  state.setTracker(trackerOf(confState, index, state.config))
}
