/** Reports the use of memory quotas: in this node's metrics, and for the whole cluster. */
import type { WireQuotaUse } from '../api/limits/quota-use.ts'
import { mebibyte } from '../base/size.ts'
import type { Runner } from '../exec/runner.ts'
import type { Metrics } from '../metrics/metrics.ts'
import type { Store } from '../store/replica.ts'
import type { ClusterQueries } from './cluster/queries.ts'

/** Bounds the size of a scrape. */
const appsMax = 250
const gauges = [
  ['fnd_app_memory_bytes', 'usedMb', 'Memory that an app with a quota holds on this node'],
  ['fnd_app_memory_quota_bytes', 'quotaMb', 'Memory quota of an app that holds memory here'],
] as const

export function reportQuotaUse(deps: {
  readonly store: Store
  readonly runner: Runner
  readonly queries: ClusterQueries
  readonly metrics: Metrics
}): () => Promise<WireQuotaUse[]> {
  const { store, runner, queries, metrics } = deps
  for (const [name, figure, help] of gauges) {
    const samples = () =>
      runner.quotas
        .uses()
        .slice(0, appsMax)
        .map(use => ({
          value: use[figure] * mebibyte,
          labels: { app: store.routes.appById(use.appId)?.name ?? use.appId },
        }))
    metrics.add({ name, type: 'gauge', help, samples })
  }
  const node = store.identity.nodeId
  const gather = queries.gather('quota.use', () =>
    runner.quotas.uses().map(({ appId, usedMb }) => ({ app_id: appId, node, used_mb: usedMb })),
  )
  return () => gather(null)
}
