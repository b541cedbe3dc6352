/** Decides what the hashes of the members' rows at one index say about this node's. */
import type { NodeId } from '../../raft/core/types.ts'

export type Verdict =
  /** A majority of all members has this node's hash. */
  | { readonly kind: 'agrees' }
  /** A majority has one other hash. */
  | { readonly kind: 'outvoted' }
  | { readonly kind: 'disputed'; readonly others: readonly NodeId[] }
  /** The members that have not responded may still decide. */
  | { readonly kind: 'open' }

export function verdictOf(
  own: string,
  others: ReadonlyMap<NodeId, string>,
  memberCount: number,
): Verdict {
  const hashes = [own, ...others.values()]
  const winner = hashes.find(hash => 2 * hashes.filter(one => one === hash).length > memberCount)
  if (winner !== undefined) return { kind: winner === own ? 'agrees' : 'outvoted' }
  const differing = [...others].filter(([, hash]) => hash !== own).map(([id]) => id)
  return differing.length === 0 ? { kind: 'open' } : { kind: 'disputed', others: differing }
}
