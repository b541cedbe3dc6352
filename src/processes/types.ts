import type { Logger } from '../base/log.ts'
import type { PeerHandlerRegistry } from '../cluster/link/handlers.ts'
import type { ServiceManifest } from '../model/service-manifest.ts'
import type { ProcessCounts } from '../model/setting-types.ts'
import type { ClusterNode } from '../node/cluster/cluster.ts'
import type { ClusterQueries } from '../node/cluster/queries.ts'
import type { ExecNode } from '../node/exec.ts'
import type { FnRoute } from '../store/state/state.ts'

export interface ProcessesDeps {
  readonly cluster: ClusterNode
  readonly handlers: PeerHandlerRegistry
  readonly exec: ExecNode
  readonly queries: ClusterQueries
  readonly log: Logger
  readonly isDraining: () => boolean
}

/** The current version of a service that has process types to keep running. */
export interface Formation {
  /** As it is served: during a rollout, processes stay on the old version. */
  readonly route: FnRoute
  readonly manifest: ServiceManifest
  readonly counts: ProcessCounts
}
