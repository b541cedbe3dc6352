/** Composition of what any node answers for all: questions about output and instances. */
import { type AllInstances, allInstances, instanceCalls } from '../cluster/instances.ts'
import type { PeerHandlers } from '../cluster/link/types.ts'
import { ClusterLogs } from '../cluster/logs/logs.ts'
import type { Invocations } from '../exec/invocations.ts'
import type { CallOutput } from '../exec/output/output.ts'
import type { Runner } from '../exec/runner.ts'
import { instancesHere } from '../reports.ts'
import type { ClusterNode } from './cluster.ts'

export interface AnswersForAll {
  readonly logs: ClusterLogs
  readonly allInstances: (fnId: string) => Promise<AllInstances>
}

/** Other nodes may ask this one from here on. */
export function answerForAll(
  { store, peers }: ClusterNode,
  handlers: PeerHandlers,
  parts: {
    readonly invocations: Invocations
    readonly runner: Runner
    readonly output: CallOutput
  },
): AnswersForAll {
  const { nodeId } = store.identity
  const logs = new ClusterLogs({ nodeId, peers, output: parts.output })
  const here = (fnId: string) => instancesHere({ ...parts, store }, fnId)
  Object.assign(handlers.calls, logs.handlers.calls, instanceCalls({ here }))
  Object.assign(handlers.downloads, logs.handlers.downloads)
  return { logs, allInstances: fnId => allInstances({ nodeId, peers, here }, fnId) }
}
