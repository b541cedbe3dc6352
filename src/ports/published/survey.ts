/** Asks every node, before a change is stored, whether it could open new published ports. */
import * as is from '../../base/shape.ts'
import { sleep } from '../../base/time/wait.ts'
import { inBody } from '../../cluster/link/formats.ts'
import { PeerMethod } from '../../cluster/link/peer-method.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import type { PublishedPort } from '../../model/settings/sections/published.ts'
import type { ClaimDeps } from './claims.ts'

const isPort = is.object({
  host: is.optional(is.text),
  port: is.positive,
  target: is.positive,
  protocol: is.literal('tcp', 'udp'),
})
const isNodePorts = is.object({
  nodeName: is.text,
  /** In the order of the request. A port that the node can open has no reason. */
  ports: is.array(is.object({ reason: is.optional(is.text), hasAddress: is.boolean })),
  /** Why a process on the node would take the clients of a published port for local ones. */
  whyNoSource: is.optional(is.text),
})

export interface PortSurveyResult {
  readonly nodes: readonly is.Infer<typeof isNodePorts>[]
  /** Whether every node has responded. */
  readonly isComplete: boolean
}

export type PortSurvey = (ports: readonly PublishedPort[]) => Promise<PortSurveyResult>

const retryMs = 25

const method = new PeerMethod('port.probe', {
  request: inBody(is.array(isPort)),
  response: inBody(isNodePorts),
  timeoutMs: 5000,
})

export function openPortSurvey(
  cluster: ClusterParts,
  deps: Omit<ClaimDeps, 'clusterId'>,
): PortSurvey {
  const { store, nodeId } = cluster
  const gather = method.share(cluster, async ports => {
    const { probePort } = await import('./claims.ts')
    const { ClientSource } = await import('./client-source.ts')
    const whyNoSource = new ClientSource(deps.config).whyProcessesAreClosed()
    const all = { ...deps, clusterId: store.identity.clusterId }
    const probe = () => ports.map(port => probePort(all, { ...port, host: port.host }))
    const nodeName = store.state.node(nodeId)?.name || String(nodeId)
    const first = probe()
    if (first.every(({ reason }) => reason === undefined))
      return { nodeName, whyNoSource, ports: first }
    // Another node on this machine may have been probing the port at the same moment.
    await sleep(cluster.clock, retryMs * (1 + (nodeId % 8)))
    return { nodeName, whyNoSource, ports: probe() }
  })
  return async ports => {
    const { responses, missing } = await gather([...ports])
    return { nodes: responses.map(({ value }) => value), isComplete: missing.length === 0 }
  }
}
