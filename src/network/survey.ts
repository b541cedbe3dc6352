/** Tells a deploy what each node leaves open, and which names mean something else there. */
import * as is from '../base/shape.ts'
import { inBody } from '../cluster/link/formats.ts'
import { PeerMethod } from '../cluster/link/peer-method.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import { readOrEmpty } from '../linux/own-cgroups.ts'
import { type AppNetworks, hostsOfHost } from './app-networks.ts'
import { hasName } from './hosts-file.ts'

const isQuery = is.object({
  names: is.array(is.text),
  /** Always false. Nodes of 0.9.0 require it. */
  isThorough: is.optional(is.boolean),
  usesAnyPort: is.optional(is.boolean),
})
const isNodeNetwork = is.object({
  nodeName: is.text,
  gaps: is.object({
    node: is.optional(is.text),
    containers: is.optional(is.text),
    names: is.optional(is.text),
  }),
  whyNoAnyPort: is.optional(is.text),
  /** The queried names that the node's /etc/hosts has. */
  taken: is.array(is.text),
})

export type NodeNetwork = is.Infer<typeof isNodeNetwork>
/** Asks the nodes that are reachable. */
export type NetworkSurvey = (query: is.Infer<typeof isQuery>) => Promise<NodeNetwork[]>

const method = new PeerMethod('node.network', {
  request: inBody(isQuery),
  response: inBody(isNodeNetwork),
})

export function openNetworkSurvey(cluster: ClusterParts, networks: AppNetworks): NetworkSurvey {
  const gather = method.share(cluster, async ({ names, usesAnyPort }) => {
    const gaps = networks.firewall.gaps()
    const hosts = readOrEmpty(hostsOfHost)
    // A node without a firewall gives no names, so none can clash.
    const taken = gaps.node === undefined ? names.filter(name => hasName(hosts, name)) : []
    const nodeName = cluster.store.state.node(cluster.nodeId)?.name || String(cluster.nodeId)
    const whyNoAnyPort = usesAnyPort ? networks.firewall.whyNoGate() : undefined
    return { nodeName, gaps, whyNoAnyPort, taken }
  })
  return async query =>
    (await gather({ ...query, isThorough: false })).responses.map(({ value }) => value)
}
