/**
 * Wires the scale hint: every node samples its usage once a second, and the node that is asked
 * collects the samples of all.
 */
import type { ScaleReport } from '../api/fnd/scale.ts'
import { askAll } from '../cluster/ask.ts'
import type { PeerHandlers } from '../cluster/link/types.ts'
import { Cores, coresFor } from '../exec/host.ts'
import type { Runner } from '../exec/runner.ts'
import { scaleHint } from '../lb/scale.ts'
import { reasonOf } from '../lb/scale-reasons.ts'
import { figuresOf, type NodeUsage, periodS, UsageHistory, usageFrom } from '../lb/usage.ts'
import type { Node } from '../store/state/objects.ts'
import type { ScaleStats } from '../watch/sources.ts'
import type { ClusterNode } from './cluster.ts'

export interface Scale extends Disposable {
  /** Asks all nodes. */
  report(): Promise<ScaleReport>
  /** The last hint, on the leader only, so that a cluster exports it once. */
  stats(): ScaleStats | undefined
}

const method = 'node.usage'
const lookEveryMs = 1000

type ClusterPart = Pick<ClusterNode, 'store' | 'peers'>

export function openScale(
  cluster: ClusterPart,
  handlers: PeerHandlers,
  runner: Pick<Runner, 'strain' | 'stats'>,
): Scale {
  const { store } = cluster
  const book = new UsageHistory()
  const cores = new Cores()
  const { memoryMbUsed, memoryMbAvailable } = runner.stats()
  const own = { cores: coresFor(), memoryMb: memoryMbUsed + memoryMbAvailable }
  const here = () => ({ ...own, periods: book.periods })
  Object.assign(handlers.calls, { [method]: async () => ({ head: here() }) })
  const report = () => reportFrom(cluster, here)
  const looking = setInterval(() => book.look(runner.strain(), () => cores.shares()), lookEveryMs)
  let known = idsOf(store)
  store.onNodes(() => {
    const now = idsOf(store)
    if (now !== known) book.restart()
    known = now
  })
  let stats: ScaleStats | undefined
  const telling = setInterval(async () => {
    const found = store.member.lead === store.identity.nodeId ? await report() : undefined
    stats = found && { ...found, reason: found.reasons[0]?.code ?? '' }
  }, periodS * 1000)
  return {
    report,
    stats: () => stats,
    [Symbol.dispose]: () => {
      clearInterval(looking)
      clearInterval(telling)
    },
  }
}

async function reportFrom(
  { store, peers }: ClusterPart,
  here: () => Omit<NodeUsage, 'id' | 'name'>,
): Promise<ScaleReport> {
  const { nodeId } = store.identity
  const asked = await askAll(peers, { method, head: {} }, ({ head }) => usageFrom(head))
  const usages = new Map(asked.answers.map(({ node, value }) => [node, value]))
  usages.set(nodeId, here())
  const rows = activeRows(store)
  const nodes = rows.flatMap(({ id, name }) => {
    const usage = usages.get(id)
    return usage === undefined ? [] : [{ id, name, ...usage }]
  })
  const missing = rows.filter(({ id }) => !usages.has(id)).map(({ id, name }) => ({ id, name }))
  const { voters, votersOutgoing } = store.member.status().confState
  const { findings, ...hint } = scaleHint({
    nodes,
    missing: missing.map(({ name }) => name),
    voters: Math.max(voters.length, votersOutgoing.length),
  })
  const reasons = findings.map(finding => ({ code: finding.code, message: reasonOf(finding) }))
  return { ...hint, reasons, nodes: nodes.map(figuresOf), missing }
}

/** Nodes that should take calls: not draining, leaving or replaced. */
function activeRows({ state }: ClusterNode['store']): Node[] {
  return state.nodes().filter(row => row.state === 'active')
}

function idsOf(store: ClusterNode['store']): string {
  return activeRows(store)
    .map(({ id }) => id)
    .join()
}
