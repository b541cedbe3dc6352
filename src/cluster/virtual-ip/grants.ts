import * as is from '../../base/shape.ts'
import type { NodeId } from '../../raft/core/types.ts'
import { inHead, nothing } from '../link/formats.ts'
import { PeerMethod } from '../link/peer-method.ts'
import type { PeerHandlers } from '../link/types.ts'
import type { Claim, Grantor } from './lease.ts'
import { isClaim } from './lease.ts'

// These methods have the usual long timeout, because a call that times out closes its connection.
export const claimMethod = new PeerMethod('virtual-ip.claim', {
  request: inHead(isClaim),
  response: inHead(is.boolean),
})
export const releaseMethod = new PeerMethod('virtual-ip.release', {
  request: inHead(is.number),
  response: nothing(true),
})

export interface LocalClaimant {
  /** Called before another node's claim is granted or refused. */
  onClaim(from: NodeId, claim: Claim): void
  /** Called after another node has given the lease up. */
  onRelease(): void
}

/** `getClaimant` returns this node's own claimant, if it has one. */
export function grantCalls(
  grantor: Grantor,
  getClaimant: () => LocalClaimant | undefined,
): PeerHandlers['calls'] {
  return {
    ...claimMethod.serve((claim, from) => {
      getClaimant()?.onClaim(from, claim)
      return grantor.claim(from, claim, performance.now())
    }),
    ...releaseMethod.serve((sentMs, from) => {
      grantor.release(from, sentMs)
      getClaimant()?.onRelease()
    }),
  }
}
