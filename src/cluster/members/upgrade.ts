/**
 * Rolling upgrades. Each node records in its row which command version it supports. The replicated
 * cluster version limits which commands may be proposed: the leader raises it when every member
 * supports a higher one, and it never decreases.
 */
import { FndError } from '../../base/errors.ts'
import { floor } from '../../model/floor.ts'
import type { Node } from '../../model/objects.ts'
import type { Warning } from '../../model/warnings/health.ts'
import type { ConfState, NodeId } from '../../raft/core/types.ts'
import type { Feature } from '../../store/state/features.ts'
import { buildOf, buildText } from './build.ts'

const featuresNamedMax = 5

type Versions = Pick<Node, 'id' | 'name' | 'version' | 'commandVersion' | 'state'>

export interface UpgradeView {
  /** Replicated: commands up to this version may be proposed. */
  readonly clusterVersion: number
  readonly conf: ConfState
  readonly nodes: readonly Versions[]
}

/**
 * The next cluster version; undefined if it cannot be raised. Learners count, since they apply
 * every command, and so do nodes that are down: they will read the log when they come back. One
 * that never will is `replaced`, or removed by an operator (`fnd nodes rm`).
 */
export function versionToRaise({ clusterVersion, conf, nodes }: UpgradeView): number | undefined {
  const known = new Set(nodes.map(({ id }) => id))
  // The version of a member without a row is unknown.
  if (membersOf(conf).some(id => !known.has(id))) return undefined
  const staying = nodes.filter(({ state }) => state !== 'replaced')
  if (staying.length === 0) return undefined
  const common = Math.min(...staying.map(({ commandVersion }) => commandVersion))
  return common > clusterVersion ? common : undefined
}

/** The members that do not understand commands of version `needed`. */
export function outdatedNodes(needed: number, nodes: readonly Versions[]): Versions[] {
  return nodes.filter(node => node.commandVersion < needed && node.state !== 'replaced')
}

export function isOnlyMember(id: NodeId, view: Pick<UpgradeView, 'conf' | 'nodes'>): boolean {
  const ids = [...membersOf(view.conf), ...view.nodes.map(node => node.id)]
  return ids.includes(id) && ids.every(one => one === id)
}

/** Names the members that keep the cluster below the floor; undefined if none does. */
export function belowFloorWarning(nodes: readonly Versions[]): Warning | undefined {
  const older = outdatedNodes(floor.commandVersion, nodes).map(describeNode)
  if (older.length === 0) return undefined
  return {
    code: 'upgrade-incomplete',
    message: `the cluster serves nothing until every member runs fnd ${floor.release} or later`,
    hint: `start this version on ${older.join(', ')}, or remove a dead member with: fnd nodes rm --force`,
  }
}

function describeNode(node: Versions): string {
  return `node ${node.id} (${node.name}, fnd ${buildText(node)})`
}

/** Returns the error for a change whose features the cluster cannot use yet; else undefined. */
export function upgradeRefusal(
  features: readonly Feature[],
  { clusterVersion, nodes }: Pick<UpgradeView, 'clusterVersion' | 'nodes'>,
): FndError | undefined {
  const unmet = features.filter(({ since }) => since > clusterVersion)
  if (unmet.length === 0) return undefined
  const names = [...new Set(unmet.map(({ name }) => name))].slice(0, featuresNamedMax).join(', ')
  const needed = unmet.reduce((max, { since }) => Math.max(max, since), 0)
  const older = outdatedNodes(needed, nodes).map(describeNode)
  const advice =
    older.length > 0
      ? `Upgrade ${older.join(', ')} and retry.`
      : 'All nodes are upgraded; retry in a moment.'
  return new FndError('upgrade-pending', { detail: `it uses ${names}. ${advice}` })
}

/** Returns why a node with this `commandVersion` may not join; undefined if it may. */
export function joinRefusal(
  commandVersion: number,
  { clusterVersion, nodes }: Pick<UpgradeView, 'clusterVersion' | 'nodes'>,
): string | undefined {
  if (commandVersion >= clusterVersion) return undefined
  const compatible = nodes.filter(node => node.commandVersion >= clusterVersion)
  const versions = [...new Set(compatible.map(node => buildOf(node).version))].sort()
  const examples = versions.length === 0 ? '' : ` (${versions.join(' or ')})`
  return (
    `this fnd is too old for the cluster: it supports commands up to version ` +
    `${commandVersion}, and the cluster uses version ${clusterVersion}; ` +
    `install the version that the other nodes run${examples}, or a later one`
  )
}

/**
 * Returns why a node may not join with this peer address. A wiped node rejoins with its old address
 * and replaces its old member. If that member is still reachable, the address is a mistake, and
 * would evict a live node.
 */
export function addressRefusal(
  given: { readonly uuid: string; readonly address: string },
  nodes: readonly Node[],
  isReachable: (id: NodeId) => boolean,
): string | undefined {
  const owner = nodes.find(
    ({ id, uuid, peerAddress }) =>
      peerAddress === given.address && uuid !== given.uuid && isReachable(id),
  )
  if (owner === undefined) return undefined
  return (
    `${given.address} is the address of node ${owner.id} (${owner.name}), which is still ` +
    'running; give this node its own address with --advertise or --peer-listen'
  )
}

function membersOf(conf: ConfState): readonly NodeId[] {
  return [...conf.voters, ...conf.votersOutgoing, ...conf.learners, ...conf.learnersNext]
}
