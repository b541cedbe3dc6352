/** Serves the claims of other nodes to the virtual IP. It has no timer, so it is idle if unused. */
import { FndError } from '../../base/errors.ts'
import type { NodeId } from '../../raft/core/types.ts'
import type { PeerHandlers } from '../link/types.ts'
import type { Claim, Grantor } from './lease.ts'

export const methods = { claim: 'virtual-ip.claim', release: 'virtual-ip.release' } as const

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
    [methods.claim]: async ({ from, head }) => {
      if (!isClaim(head)) throw new FndError('invalid-field', { field: 'claim' })
      getClaimant()?.onClaim(from, head)
      return { head: grantor.claim(from, head, performance.now()) }
    },
    [methods.release]: async ({ from, head }) => {
      grantor.release(from, Number(head))
      getClaimant()?.onRelease()
      return { head: true }
    },
  }
}

function isClaim(value: unknown): value is Claim {
  const { sentMs, leaseMs, isActive, addresses } = Object(value)
  return (
    Number.isFinite(sentMs) &&
    Number.isFinite(leaseMs) &&
    typeof isActive === 'boolean' &&
    Array.isArray(addresses)
  )
}
