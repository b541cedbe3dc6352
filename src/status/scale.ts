/**
 * Wires the scale hint. Every node samples its usage once a second, and the node that receives a
 * request collects the samples of all nodes.
 */

import { every } from '../base/faults.ts'
import { systemClock } from '../base/time/clock.ts'
import { scaleSpeed } from '../base/version.ts'
import { inHead, nothing } from '../cluster/link/formats.ts'
import type { PeerHandlerRegistry } from '../cluster/link/handlers.ts'
import { PeerMethod } from '../cluster/link/peer-method.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import { availableCores, Cores } from '../exec/host/host.ts'
import type { ManagedPool } from '../exec/managed-pool.ts'
import type { ScaleHint } from '../lb/autoscale/hint.ts'
import { describeScaleFinding, scaleHint } from '../lb/autoscale/hint.ts'
import type { NodeFigures } from '../lb/autoscale/usage.ts'
import {
  figuresOf,
  isUsageReport,
  type NodeUsage,
  periodS,
  type QueueStrain,
  UsageHistory,
  withQueue,
} from '../lb/autoscale/usage.ts'
import type { ScaleStats } from '../metrics/sources.ts'
import type { Node } from '../model/objects.ts'

export interface ScaleReport extends Omit<ScaleHint, 'findings'> {
  readonly reasons: readonly { readonly code: string; readonly message: string }[]
  readonly nodes: readonly NodeFigures[]
  readonly missing: readonly { readonly id: number; readonly name: string }[]
}

export interface Scale extends Disposable {
  /** Queries all nodes. */
  report(): Promise<ScaleReport>
  /** The last hint, on the leader only, so that a cluster exports it once. */
  stats(): ScaleStats | undefined
  /** This node's cores, and their utilisation in the last period, if one has ended. */
  cpu(): { readonly cores: number; readonly busy: number | undefined }
}

const usageMethod = new PeerMethod('node.usage', {
  request: nothing({}),
  response: inHead(isUsageReport),
})
const sampleEveryMs = 1000 / scaleSpeed

type ScaleCluster = Pick<ClusterParts, 'store' | 'peers'>

export function openScale(
  cluster: ScaleCluster,
  handlers: PeerHandlerRegistry,
  pool: Pick<ManagedPool, 'strain' | 'stats'>,
  queueStrain: () => QueueStrain,
): Scale {
  const { store } = cluster
  const history = new UsageHistory()
  const cores = new Cores()
  const coreCount = availableCores()
  const localUsage = () => {
    const { memoryMbUsed, memoryMbAvailable } = pool.stats()
    const memoryMb = memoryMbUsed + memoryMbAvailable
    return { cores: coreCount, memoryMb, periods: history.periods }
  }
  handlers.register({ calls: usageMethod.serve(localUsage) })
  const report = () => reportFrom(cluster, localUsage)
  const sampleTimer = every(systemClock, 'sampling the load', sampleEveryMs, () =>
    history.sample(withQueue(pool.strain(), queueStrain()), () => cores.shares()),
  )
  let known = idsOf(store)
  store.onNodes(() => {
    const now = idsOf(store)
    if (now !== known) history.restart()
    known = now
  })
  let stats: ScaleStats | undefined
  const reportTimer = every(
    systemClock,
    'reporting the load',
    periodS * sampleEveryMs,
    async () => {
      const found = store.member.lead === store.identity.nodeId ? await report() : undefined
      stats = found && { ...found, reason: found.reasons[0]?.code ?? '' }
    },
  )
  return {
    report,
    stats: () => stats,
    cpu: () => ({ cores: coreCount, busy: history.periods.at(-1)?.cores }),
    [Symbol.dispose]: () => {
      sampleTimer[Symbol.dispose]()
      reportTimer[Symbol.dispose]()
    },
  }
}

async function reportFrom(
  { store, peers }: ScaleCluster,
  localUsage: () => Omit<NodeUsage, 'id' | 'name'>,
): Promise<ScaleReport> {
  const { nodeId } = store.identity
  const results = await usageMethod.gather(peers, undefined)
  const usages = new Map(results.responses.map(({ node, value }) => [node, value]))
  usages.set(nodeId, localUsage())
  const rows = activeRows(store)
  const nodes = rows.flatMap(({ id, name }) => {
    const usage = usages.get(id)
    return usage === undefined ? [] : [{ ...usage, id, name }]
  })
  const missing = rows.filter(({ id }) => !usages.has(id)).map(({ id, name }) => ({ id, name }))
  const { voters, votersOutgoing } = store.member.status().confState
  const { findings, ...hint } = scaleHint({
    nodes,
    missing: missing.map(({ name }) => name),
    voters: Math.max(voters.length, votersOutgoing.length),
  })
  const reasons = findings.map(finding => ({
    code: finding.code,
    message: describeScaleFinding(finding),
  }))
  return { ...hint, reasons, nodes: nodes.map(figuresOf), missing }
}

/** Nodes that should accept calls: not draining, leaving or replaced. */
function activeRows({ state }: ClusterParts['store']): Node[] {
  return state.nodes().filter(row => row.state === 'active')
}

function idsOf(store: ClusterParts['store']): string {
  return activeRows(store)
    .map(({ id }) => id)
    .join()
}
