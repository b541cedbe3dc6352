/** Wires the cluster-wide queries for output and instances. */
import { askAll } from '../cluster/ask.ts'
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
  /** Serves `list` to the other nodes; the result joins the lists of all nodes that answer. */
  gather<Q, T>(method: string, list: (query: Q) => T[]): (query: Q) => Promise<T[]>
}

/** Also registers the handlers by which other nodes ask this one. */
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
  const gather = <Q, T>(method: string, list: (query: Q) => T[]) => {
    const serve = async ({ head }: { head: Q }) => ({
      head: {},
      body: Buffer.from(JSON.stringify(list(head))),
    })
    Object.assign(handlers.calls, { [method]: serve })
    return async (head: Q) => {
      const { answers } = await askAll(peers, { method, head }, ({ body }): T[] =>
        JSON.parse(Buffer.from(body).toString()),
      )
      return [...list(head), ...answers.flatMap(({ value }) => value)]
    }
  }
  return { logs, gather, allInstances: fnId => allInstances({ nodeId, peers, here }, fnId) }
}
