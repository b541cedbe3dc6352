import {
  type AllInstances,
  type FnFigures,
  localInstances,
  shareInstances,
} from '../../cluster/instances.ts'
import type { PeerHandlerRegistry } from '../../cluster/link/handlers.ts'
import { openTrials, type Trials } from '../../cluster/trials.ts'
import { ClusterLogs } from '../../logs/cluster/logs.ts'
import type { ExecNode } from '../exec.ts'
import type { ClusterNode } from './cluster.ts'

export interface ClusterQueries extends Trials {
  readonly logs: ClusterLogs
  /** Lists a function's instances on all nodes, including this one. */
  readonly allInstances: (fnId: string) => Promise<AllInstances>
}

export function openClusterQueries(deps: {
  readonly cluster: ClusterNode
  readonly handlers: PeerHandlerRegistry
  readonly exec: ExecNode
  readonly figuresOf: (fnId: string) => FnFigures
}): ClusterQueries {
  const { cluster, handlers, exec } = deps
  const { store, peers } = cluster
  const { nodeId } = store.identity
  const logs = new ClusterLogs({ nodeId, peers, output: exec.output })
  handlers.register(logs.handlers)
  return {
    ...openTrials(cluster, exec),
    logs,
    allInstances: shareInstances(cluster, fnId => ({
      ...localInstances(store, exec, fnId),
      ...deps.figuresOf(fnId),
    })),
  }
}
