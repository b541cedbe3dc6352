/**
 * Quorum arithmetic. A configuration has an incoming half and, while it is joint, an
 * outgoing one; a decision then needs a majority of each (thesis 4.3).
 */
import type { NodeId } from './types.ts'

export type VoteResult = 'won' | 'lost' | 'pending'

function majorityIndex(voters: readonly NodeId[], ackedBy: (id: NodeId) => number): number {
  if (voters.length === 0) return Number.POSITIVE_INFINITY
  const quorum = Math.floor(voters.length / 2) + 1
  let highest = 0
  // Runs for every response, with seven voters at most: counting allocates nothing, unlike sorting.
  for (const id of voters) {
    const index = ackedBy(id)
    if (index <= highest) continue
    let count = 0
    for (const other of voters) if (ackedBy(other) >= index) count += 1
    if (count >= quorum) highest = index
  }
  return highest
}

/**
 * The highest index acknowledged by a majority of each half. `ackedBy` returns 0 for a voter that
 * has not responded. An empty half imposes no limit, so with no voters the index is infinite.
 */
export function committedIndex(
  incoming: readonly NodeId[],
  outgoing: readonly NodeId[],
  ackedBy: (id: NodeId) => number,
): number {
  const index = majorityIndex(incoming, ackedBy)
  return outgoing.length === 0 ? index : Math.min(index, majorityIndex(outgoing, ackedBy))
}

function majorityVote(
  voters: readonly NodeId[],
  voteOf: (id: NodeId) => boolean | undefined,
): VoteResult {
  if (voters.length === 0) return 'won'
  const quorum = Math.floor(voters.length / 2) + 1
  let yes = 0
  let missing = 0
  for (const id of voters) {
    const vote = voteOf(id)
    if (vote === undefined) missing += 1
    else if (vote) yes += 1
  }
  if (yes >= quorum) return 'won'
  return yes + missing >= quorum ? 'pending' : 'lost'
}

/** `voteOf` returns undefined for a voter that has not responded. An empty half counts as won. */
export function voteResult(
  incoming: readonly NodeId[],
  outgoing: readonly NodeId[],
  voteOf: (id: NodeId) => boolean | undefined,
): VoteResult {
  const one = majorityVote(incoming, voteOf)
  const other = majorityVote(outgoing, voteOf)
  if (one === other) return one
  return one === 'lost' || other === 'lost' ? 'lost' : 'pending'
}
