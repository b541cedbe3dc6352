/** Warnings about the cluster for operators, each with what to do about it. */

import type { Warning } from '../../model/warnings/health.ts'
import { majority } from './autopilot.ts'
import { buildText } from './build.ts'
import type { ClusterHealth, NodeReport } from './control.ts'
import { skewedClocks } from './skew.ts'

export interface AdviceInput {
  readonly selfId: number
  readonly leaderId: number | undefined
  /** In a joint configuration, the voters of both halves. */
  readonly voters: readonly number[]
  readonly votersOutgoing: readonly number[]
  readonly nodes: readonly NodeReport[]
  readonly votersMax: number
  /** Entries that are committed but not applied locally. */
  readonly backlog: number
  /** Members at whose address the first node of a different cluster responds. */
  readonly maybeWiped?: readonly number[]
  /** For how long this node has seen different versions. */
  readonly mixedForMs?: number
}

export interface Advice {
  readonly health: ClusterHealth
  readonly votersAlive: number
  /** The number of voters that must be alive. */
  readonly quorum: number
  readonly warnings: readonly Warning[]
}

const backlogMax = 10_000
/** Scripts wait for a healthy cluster between the nodes of a rolling upgrade. */
const upgradeMsMax = 3_600_000

export function advise(input: AdviceInput): Advice {
  const { voters, votersOutgoing, nodes } = input
  const byId = new Map(nodes.map(node => [node.id, node]))
  const isAlive = (id: number) => {
    const health = byId.get(id)?.health
    return id === input.selfId || health === 'up' || health === 'slow'
  }
  const alive = voters.filter(isAlive)
  const quorum = majority(voters.length)
  const hasQuorum =
    alive.length >= quorum &&
    votersOutgoing.filter(isAlive).length >=
      (votersOutgoing.length === 0 ? 0 : majority(votersOutgoing.length))
  const unreachable = voters.filter(id => !isAlive(id)).map(id => nameOf(byId.get(id), id))
  const warnings = [
    ...quorumWarnings(input, hasQuorum, alive.length, unreachable),
    ...nodes.flatMap(node => nodeWarnings(node, hasQuorum, input.maybeWiped ?? [])),
    ...redundancyWarnings(input, hasQuorum, alive.length, unreachable.length),
    ...clockWarnings(input),
    ...versionWarnings(input),
  ]
  return {
    health: !hasQuorum ? 'no-quorum' : warnings.some(one => !one.expected) ? 'degraded' : 'healthy',
    votersAlive: alive.length,
    quorum,
    warnings,
  }
}

function nameOf(node: NodeReport | undefined, id: number): string {
  return node === undefined ? `node ${id}` : `${node.name} (node ${id}, ${node.peerAddress})`
}

function quorumWarnings(
  { leaderId, voters }: AdviceInput,
  hasQuorum: boolean,
  alive: number,
  unreachable: readonly string[],
): Warning[] {
  if (!hasQuorum) {
    return [
      {
        code: 'no-quorum',
        message:
          `${alive} of ${voters.length} voters can be reached from this node, ` +
          `${majority(voters.length)} are needed`,
        hint:
          'changes are refused without a quorum; deployed apps keep running. Bring back ' +
          `${listVoters(unreachable)}. Only if they are permanently lost, stop this node ` +
          'and run: fnd recover --data <its data directory>',
      },
    ]
  }
  if (leaderId !== undefined) return []
  return [
    {
      code: 'no-leader',
      message: 'this node knows no leader, although it can reach a majority of the voters',
      hint: 'wait for the election; if it takes more than a few seconds, read the logs of all voters',
    },
  ]
}

function nodeWarnings(
  node: NodeReport,
  hasQuorum: boolean,
  maybeWiped: readonly number[],
): Warning[] {
  const name = nameOf(node, node.id)
  const isVoter = node.role === 'voter' || node.role === 'leader'
  const found: Warning[] = []
  if (node.state === 'replaced') {
    found.push({
      code: 'node-replaced',
      message: `${name} was wiped and has rejoined; its old id stays a voter until the new one catches up`,
      hint: 'wait for it to catch up, or add a node',
    })
  } else if (node.state === 'leaving') {
    found.push({
      code: 'node-leaving',
      message: `${name} is being removed${isVoter ? ', and is still a voter' : ''}`,
      hint:
        'wait for its calls to finish and its volumes to move (see `fnd volumes`); ' +
        'if the other voters would have no quorum, bring another node back, or add one',
    })
  } else if (node.health === 'down') {
    found.push({
      code: isVoter ? 'voter-down' : 'node-down',
      message: `${name} cannot be reached${node.problem === undefined ? '' : `: ${node.problem}`}`,
      hint: downHint(node.id, hasQuorum, maybeWiped.includes(node.id)),
    })
  } else if (node.health === 'slow') {
    found.push({
      code: 'node-behind',
      message: `${name} is ${node.lag ?? 'many'} entries behind`,
      hint: 'wait while it catches up; if it does not, check its disk and its network',
    })
  }
  return found.map(warning => ({ ...warning, nodes: [node.id] }))
}

/** Rejoining and removing are both changes, so they need a quorum. */
function downHint(id: number, hasQuorum: boolean, mayBeWiped: boolean): string {
  const remove = hasQuorum ? `; if it is permanently lost: fnd nodes rm --force ${id}` : ''
  if (!mayBeWiped) return `start fnd there${remove}`
  return (
    'a different cluster responds at its address, so it was probably wiped and restarted ' +
    `without --join. ${hasQuorum ? 'Run' : 'Once the quorum is back, run'} fnd status on that ` +
    `node, which says how to rejoin${remove}`
  )
}

function clockWarnings({ nodes, selfId }: AdviceInput): Warning[] {
  const clocks = nodes.flatMap(({ id, health, skewMs }) => {
    if (id === selfId) return [{ id, skewMs: 0 }]
    return health === 'down' || skewMs === undefined ? [] : [{ id, skewMs }]
  })
  return skewedClocks(clocks).map(({ id, skewMs }) => {
    const node = nodes.find(one => one.id === id)
    const offset = `${(Math.abs(skewMs) / 1000).toFixed(1)} s ${skewMs > 0 ? 'ahead' : 'behind'}`
    return {
      code: 'clock-skew',
      message: `the clock of ${nameOf(node, id)} is ${offset}`,
      hint: 'run an NTP client on every node',
      nodes: [id],
    }
  })
}

type VersionedNode = Pick<NodeReport, 'name' | 'state' | 'version' | 'commandVersion'>

/** The nodes that stay in the cluster, by their version. */
export function groupByVersion(nodes: readonly VersionedNode[]): Map<string, VersionedNode[]> {
  const staying = nodes.filter(({ state }) => state === 'active' || state === 'draining')
  return Map.groupBy(staying, node => `${buildText(node)} (command version ${node.commandVersion})`)
}

function versionWarnings({ nodes, mixedForMs = 0 }: AdviceInput): Warning[] {
  const groups = groupByVersion(nodes)
  if (groups.size < 2) return []
  const versions = Array.from(
    groups,
    ([version, group]) => `${version} on ${group.map(({ name }) => name).join(', ')}`,
  )
  return [
    {
      code: 'mixed-versions',
      message: `the nodes run different versions of fnd: ${versions.join('; ')}`,
      hint: 'upgrade the older nodes one at a time; until then, changes they would misread are refused',
      ...(mixedForMs < upgradeMsMax && { expected: true }),
    },
  ]
}

function redundancyWarnings(
  { nodes, voters, votersMax, backlog }: AdviceInput,
  hasQuorum: boolean,
  alive: number,
  unreachable: number,
): Warning[] {
  const found: Warning[] = []
  const spare = alive - majority(voters.length)
  const hint = 'add a node: fnd join-tokens create prints the command'
  if (hasQuorum && voters.length > 1 && spare === 0) {
    found.push({
      code: 'no-spare',
      message:
        voters.length === 2
          ? 'with two voters, the loss of either stops all changes'
          : `the loss of one more voter stops all changes (${unreachable} unreachable)`,
      hint: voters.length === 2 ? hint : `bring back the voters that are down, or ${hint}`,
    })
  }
  if (hasQuorum && voters.length === 1 && nodes.length > 1 && votersMax > 1) {
    found.push({
      code: 'one-voter',
      message: `only 1 of ${nodes.length} nodes is a voter: acknowledged changes may be on one disk only`,
      hint: nodes.length === 2 ? hint : 'wait until the other nodes have caught up',
    })
  }
  if (backlog > backlogMax) {
    found.push({
      code: 'apply-backlog',
      message: `${backlog} changes are committed but not yet applied on this node`,
      hint: 'wait; if the number grows, check the disk of this node',
    })
  }
  return found
}

function listVoters(names: readonly string[]): string {
  return names.length === 0 ? 'the voters that are down' : names.join(', ')
}
