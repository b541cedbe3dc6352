/** Asks all nodes when an instance of a service last passed its health check. */
import * as is from '../base/shape.ts'
import { inHead } from '../cluster/link/formats.ts'
import { PeerMethod } from '../cluster/link/peer-method.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { LifecycleOptions } from '../exec/instances/lifecycle.ts'
import type { ManagedPool } from '../exec/managed-pool.ts'
import { checkKinds } from '../exec/readiness/liveness.ts'

const passMethod = new PeerMethod('service.last-pass', {
  request: inHead(is.object({ routeId: is.text, kind: is.literal(...checkKinds) })),
  // An age is sent, because the nodes' clocks may differ.
  response: inHead(is.object({ ageMs: is.optional(is.number) })),
})

/** A node that does not respond counts as having no instance that passes. */
export function sharePassedChecks(
  cluster: ClusterParts,
  pool: () => Pick<ManagedPool, 'lastPassMsOf'>,
): NonNullable<LifecycleOptions['lastPassOfServiceMs']> {
  const gather = passMethod.share(cluster, ({ routeId, kind }) => {
    const ageMs = performance.now() - pool().lastPassMsOf(routeId, kind)
    return Number.isFinite(ageMs) ? { ageMs } : {}
  })
  return async ({ routeId, fnId }, kind) => {
    const askedMs = performance.now()
    const { responses } = await gather({ routeId: routeId ?? fnId, kind })
    return askedMs - Math.min(...responses.map(({ value }) => value.ageMs ?? Infinity))
  }
}
