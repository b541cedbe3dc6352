/** Wires the cluster-wide queries for output and instances, and serves this node's share. */
import { broadcast } from '../../cluster/broadcast.ts'
import {
  type AllInstances,
  collectInstances,
  type FnInstances,
  instanceHandlers,
} from '../../cluster/instances.ts'
import type { PeerHandlerRegistry } from '../../cluster/link/handlers.ts'
import { ClusterLogs } from '../../logs/cluster/logs.ts'
import type { Store } from '../../store/replica.ts'
import type { ExecNode } from '../exec.ts'
import type { ClusterNode } from './cluster.ts'
import { openTrials, type Trials } from './trials.ts'

export interface ClusterQueries extends Trials {
  readonly logs: ClusterLogs
  /** Lists a function's instances on all nodes, including this one. */
  readonly allInstances: (fnId: string) => Promise<AllInstances>
  /** Serves `list` to peers. The returned function merges the lists of all nodes that respond. */
  gather<Q, T>(method: string, list: (query: Q) => T[]): (query: Q) => Promise<T[]>
}

export function openClusterQueries(deps: {
  readonly cluster: ClusterNode
  readonly handlers: PeerHandlerRegistry
  readonly exec: ExecNode
}): ClusterQueries {
  const { cluster, handlers, exec } = deps
  const { store, peers } = cluster
  const { nodeId } = store.identity
  const logs = new ClusterLogs({ nodeId, peers, output: exec.output, sourceOf: exec.logSourceOf })
  const local = (fnId: string) => localInstances(store, exec, fnId)
  handlers.register(logs.handlers)
  handlers.register({ calls: instanceHandlers({ localInstances: local }) })
  const gather = <Q, T>(method: string, list: (query: Q) => T[]) => {
    const serve = async ({ head }: { head: unknown }) => ({
      head: {},
      body: Buffer.from(JSON.stringify(list(head as Q))),
    })
    handlers.register({ calls: { [method]: serve } })
    return async (head: Q) => {
      const { responses } = await broadcast(peers, { method, head }, ({ body }): T[] =>
        JSON.parse(Buffer.from(body).toString()),
      )
      return [...list(head), ...responses.flatMap(({ value }) => value)]
    }
  }
  return {
    ...openTrials(cluster, handlers, exec),
    logs,
    gather,
    allInstances: fnId => collectInstances({ nodeId, peers, localInstances: local }, fnId),
  }
}

function localInstances(
  store: Store,
  { runner, invocations, driver }: ExecNode,
  fnId: string,
): FnInstances {
  const route = store.routes.fnById(fnId)
  const versions = runner
    .knownSpecs()
    .filter(spec => spec.fnId === fnId && (spec.routeId || spec.isIsolated))
  const keys = [...(route ? [invocations.specOf(route)] : []), ...versions].map(spec => spec.key)
  const counts = runner.stats().fns.filter(one => keys.includes(one.key))
  const sum = (state: Exclude<keyof FnInstances, 'instances' | 'data_file'>) =>
    counts.reduce((total, one) => total + one[state], 0)
  return {
    waiting: sum('waiting'),
    starting: sum('starting'),
    idle: sum('idle'),
    busy: sum('busy'),
    paused: sum('paused'),
    data_file: route && driver.dataFileOf(invocations.specOf(route)),
    instances: keys
      .flatMap(key => runner.instancesOf(key))
      .map(({ id, pid, memoryBytes }) => ({
        id,
        pid,
        memory_bytes: memoryBytes ?? null,
      })),
  }
}
