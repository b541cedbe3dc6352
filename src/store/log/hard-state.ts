/** Ordering of a member's hard states. */
import type { HardState } from '../../raft/core/types.ts'

/** Whether `after` is a legal successor of `before`: Raft never undoes a term, commit or vote. */
export function mayFollow(after: HardState, before: HardState): boolean {
  if (after.term < before.term || after.commit < before.commit) return false
  return after.term > before.term || after.vote === before.vote || before.vote === 0
}

/**
 * Returns the later of two hard states, or undefined if neither may follow the other, which means
 * that they cannot belong to one member.
 */
export function laterOf(one: HardState, other: HardState): HardState | undefined {
  if (mayFollow(one, other)) return one
  return mayFollow(other, one) ? other : undefined
}
