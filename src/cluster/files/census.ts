/**
 * Decisions about the copies of files, from what each node reports. Every node tries to hold every
 * referenced file, so a report lists only what is missing, which is usually nothing.
 */
import type { ConfChange, ConfState, NodeId } from '../../raft/core/types.ts'

/** `<kind>/<hash>` */
export type FileId = string

export interface NodeFiles {
  /** The number of files that the node's state refers to. */
  readonly total: number
  /** The referenced files that the node lacks, and for how many milliseconds it has known that. */
  readonly missing: ReadonlyMap<FileId, number>
  /** Why a missing file could not be fetched. */
  readonly problem?: string | undefined
}

/** The reports of the nodes that responded. An unresponsive node counts as holding nothing. */
export type Census = ReadonlyMap<NodeId, NodeFiles>

type Voters = Pick<ConfState, 'voters' | 'votersOutgoing'>

export function quorumOf(voters: readonly NodeId[]): number {
  return Math.floor(voters.length / 2) + 1
}

/** Whether `holders` include a majority of the voters; in a joint configuration, of both sets. */
export function isOnMajority(
  { voters, votersOutgoing }: Voters,
  holders: ReadonlySet<NodeId>,
): boolean {
  const has = (ids: readonly NodeId[]) => ids.filter(id => holders.has(id)).length >= quorumOf(ids)
  return has(voters) && (votersOutgoing.length === 0 || has(votersOutgoing))
}

export interface Shortage {
  /** Files that a node holds, but not a majority of the voters. */
  readonly underReplicated: readonly FileId[]
  /** Files that no responding node holds. */
  readonly unavailable: readonly FileId[]
}

/** Files that have been missing for less than `ageMsMin` are in transit, and count as held. */
export function shortageOf(census: Census, conf: Voters, ageMsMin = 0): Shortage {
  const underReplicated: FileId[] = []
  const unavailable: FileId[] = []
  const reports = [...census]
  for (const file of new Set(reports.flatMap(([, { missing }]) => [...missing.keys()]))) {
    const ages = reports.map(([id, { missing }]) => [id, missing.get(file) ?? -1] as const)
    const holders = ages.filter(([, ageMs]) => ageMs < ageMsMin).map(([id]) => id)
    if (ages.every(([, ageMs]) => ageMs >= 0)) unavailable.push(file)
    else if (!isOnMajority(conf, new Set(holders))) underReplicated.push(file)
  }
  return { underReplicated, unavailable }
}

export interface ChangeFacts {
  readonly census: Census
  readonly conf: ConfState
  readonly change: ConfChange
  /** Nodes whose files are given up: wiped, or removed by force. */
  readonly abandoned: readonly NodeId[]
  readonly ageMsMin?: number
}

/** Why a membership change has to wait. */
export type Obstacle =
  /** Too few of the next voters reported. */
  | { readonly type: 'no-report'; readonly nodes: readonly NodeId[] }
  /** These next voters lack files that would then be on less than a majority. */
  | { readonly type: 'copying'; readonly nodes: readonly NodeId[]; readonly files: number }
  /** These unresponsive nodes would be removed, and may hold the only copies. */
  | { readonly type: 'last-copy'; readonly nodes: readonly NodeId[]; readonly files: number }

/**
 * Undefined when every file is on a majority of the voters after the change. A file that no node
 * holds is no obstacle, because waiting would not bring it back.
 */
export function obstacleTo(facts: ChangeFacts): Obstacle | undefined {
  const { census, conf, change, abandoned, ageMsMin } = facts
  if ([...census.values()].every(({ total }) => total === 0)) return undefined
  const voters = votersAfter(conf, change)
  const next = { voters, votersOutgoing: [] }
  if (!isOnMajority(next, new Set(census.keys()))) {
    return { type: 'no-report', nodes: voters.filter(id => !census.has(id)) }
  }
  const { underReplicated, unavailable } = shortageOf(census, next, ageMsMin)
  if (underReplicated.length > 0) {
    const nodes = voters.filter(id =>
      underReplicated.some(file => census.get(id)?.missing.has(file)),
    )
    return { type: 'copying', nodes, files: underReplicated.length }
  }
  const unresponsive = change.changes
    .filter(({ type, nodeId }) => type === 'remove' && !census.has(nodeId))
    .map(({ nodeId }) => nodeId)
    .filter(id => !abandoned.includes(id))
  if (unresponsive.length === 0 || unavailable.length === 0) return undefined
  return { type: 'last-copy', nodes: unresponsive, files: unavailable.length }
}

/** Adding a learner is the one change that neither moves the majority nor takes a copy away. */
export function affectsFiles(conf: ConfState, { changes }: ConfChange): boolean {
  return changes.some(({ type, nodeId }) => type !== 'add-learner' || conf.voters.includes(nodeId))
}

function votersAfter(conf: ConfState, { changes }: ConfChange): NodeId[] {
  const voters = new Set(conf.voters)
  for (const { type, nodeId } of changes) {
    if (type === 'add-voter') voters.add(nodeId)
    else voters.delete(nodeId)
  }
  return [...voters]
}
