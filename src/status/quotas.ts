/** Reports the use of memory quotas: in this node's metrics, and for the whole cluster. */

import { mebibyte } from '../base/parse/size.ts'
import * as is from '../base/shape.ts'
import { inBody, nothing } from '../cluster/link/formats.ts'
import { joinLists, PeerMethod } from '../cluster/link/peer-method.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { ManagedPool } from '../exec/managed-pool.ts'
import type { Metrics } from '../metrics/metrics.ts'
import type { WireQuotaUse } from '../wire/operations/status.ts'

/** Bounds the size of a scrape. */
const appsMax = 250
const gauges = [
  ['fnd_app_memory_bytes', 'usedMb'],
  ['fnd_app_memory_quota_bytes', 'quotaMb'],
] as const

const useMethod = new PeerMethod('quota.use', {
  request: nothing(),
  response: inBody(is.array(is.object({ app_id: is.text, node: is.count, used_mb: is.number }))),
})

export function reportQuotaUse(deps: {
  readonly cluster: ClusterParts
  readonly pool: ManagedPool
  readonly metrics: Metrics
}): () => Promise<WireQuotaUse[]> {
  const { cluster, pool, metrics } = deps
  const { store, nodeId: node } = cluster
  for (const [name, figure] of gauges) {
    const samples = () =>
      pool.quotas
        .uses()
        .slice(0, appsMax)
        .map(use => ({
          value: use[figure] * mebibyte,
          labels: { app: store.routes.appById(use.appId)?.name ?? use.appId },
        }))
    metrics.add({ name, samples })
  }
  const gather = useMethod.share(cluster, () =>
    pool.quotas.uses().map(({ appId, usedMb }) => ({ app_id: appId, node, used_mb: usedMb })),
  )
  return () => gather().then(joinLists)
}
