/**
 * The scale hint: whether the cluster needs more machines or fewer, from its nodes' usage in the
 * last minutes. It keeps no state, so all nodes give the same hint.
 *
 * `out` needs a shortage of memory or cores on most nodes. Waits caused by a function's own limits,
 * or by a single call that computes, do not count, since no machine would help. `in` needs a long
 * quiet period whose load the remaining nodes could have carried with headroom. The gap between the
 * two, and hysteresis on `out`, keep the hint from flapping.
 */
import { countOf } from '../../base/format.ts'
import { type NodeUsage, periodS, periodsMax, type Usage } from './usage.ts'

/** The nodes that take calls; those that drain or leave do not count. */
export interface ScaleView {
  readonly nodes: readonly NodeUsage[]
  /** Names of the nodes that did not respond. */
  readonly missing: readonly string[]
  /** The lower bound for `in`: fewer nodes would tolerate fewer failures. */
  readonly voters: number
}

export interface ScaleHint {
  readonly hint: 'out' | 'in' | 'steady'
  /** How many nodes there should be. */
  readonly wanted: number
  /** The current number of nodes, including missing ones. */
  readonly there: number
  /** The most important first; never empty. */
  readonly findings: readonly ScaleFinding[]
}

/** The scarce resource: memory for functions, cores, or time of fnd's own thread. */
export type ScarceResource = 'memory' | 'cores' | 'fnd'

export type ScaleFinding =
  | {
      readonly code: ScarceResource
      readonly nodes: number
      readonly nodesAsked: number
      readonly periods: number
      readonly waitMs: number
      readonly refused: number
    }
  /** A shortage that was too brief, or on too few nodes, to justify another machine. */
  | { readonly code: 'brief' | 'uneven' }
  | { readonly code: 'missing'; readonly names: readonly string[] }
  | { readonly code: 'voters'; readonly nodes: number; readonly voters: number }
  /** The membership changed `periods` ago. */
  | { readonly code: 'changed'; readonly periods: number }
  /** The load that `left` nodes would have carried: too much, or little enough. */
  | ({ readonly code: 'load' | 'quiet'; readonly left: number } & ProjectedLoad)

export interface ProjectedLoad {
  readonly of: ScarceResource
  /** Peak use as a share of the remaining capacity. */
  readonly share: number
}

const resources: readonly ScarceResource[] = ['memory', 'cores', 'fnd']

/** `out` starts after a shortage in one of the last two minutes, and stops after three without. */
const shortMin = 6
const shortWithin = 12
const recoveredMin = 18
/** Callers notice such a wait, and no hiccup of a busy host takes as long. */
const waitMsMax = 200
/** From this share on cores are full, and so is fnd's own thread. */
const fullShare = 0.9
/** A node that has no slot and no memory for this share of the time cannot relieve another. */
const fullTimeShare = 0.8
/** Saturated nodes do not show how much is missing: add a quarter, then measure again. */
const growth = 0.25
/** Highest acceptable use on the remaining nodes after scaling in. */
const leftShareMax: Readonly<Record<ScarceResource, number>> = { memory: 0.8, cores: 0.6, fnd: 0.6 }

export function scaleHint({ nodes: reporting, missing, voters }: ScaleView): ScaleHint {
  const current = reporting.length + missing.length
  // Usage from before the newest node joined does not describe the current cluster.
  const length = Math.min(periodsMax, ...reporting.map(({ periods }) => periods.length))
  const nodes = reporting.map(node => latest(node, length))
  const unreachable: ScaleFinding[] =
    missing.length > 0 ? [{ code: 'missing', names: missing }] : []
  const since = shortSince(nodes, length)
  if (since !== undefined) {
    const shortages = shortagesOf(nodes.map(node => latest(node, length - since)))
    const wanted = current + Math.max(1, Math.floor(current * growth))
    return { hint: 'out', wanted, there: current, findings: [...shortages, ...unreachable] }
  }
  const obstacles = [...pastShortages(nodes), ...unreachable]
  if (current <= Math.max(1, voters)) obstacles.push({ code: 'voters', nodes: current, voters })
  if (length < periodsMax) obstacles.push({ code: 'changed', periods: length })
  if (obstacles.length > 0)
    return { hint: 'steady', wanted: current, there: current, findings: obstacles }
  return smallestCluster(nodes, Math.max(1, voters))
}

/** Finds the fewest nodes, at least `min`, that could have carried the recorded load. */
function smallestCluster(nodes: readonly NodeUsage[], min: number): ScaleHint {
  const current = nodes.length
  for (let left = min; left < current; left += 1) {
    const load = scarcestResource(nodes, left)
    if (load.share > leftShareMax[load.of]) continue
    return {
      hint: 'in',
      wanted: left,
      there: current,
      findings: [{ code: 'quiet', left, ...load }],
    }
  }
  const left = current - 1
  const findings = [{ code: 'load', left, ...scarcestResource(nodes, left) } as const]
  return { hint: 'steady', wanted: current, there: current, findings }
}

function latest(node: NodeUsage, length: number): NodeUsage {
  return { ...node, periods: node.periods.slice(node.periods.length - length) }
}

function shortageOf(usage: Usage | undefined): ScarceResource | undefined {
  if (usage === undefined) return undefined
  if (usage.refused > 0 || usage.memoryWaitMs >= waitMsMax) return 'memory'
  // A single call takes one core, on whatever machine.
  if (usage.calls < 2) return undefined
  if (usage.cores >= fullShare) return 'cores'
  return usage.own >= fullShare ? 'fnd' : undefined
}

function isMost(some: readonly unknown[], all: readonly unknown[]): boolean {
  return some.length > all.length / 2
}

/** Calls mostly wait on the node that they enter at, so the others may be full without a wait. */
function isShortAt(nodes: readonly NodeUsage[], at: number): boolean {
  const usages = nodes.map(({ periods }) => periods[at])
  const withoutRoom = usages.filter(
    usage => shortageOf(usage) || (usage?.full ?? 0) >= fullTimeShare,
  )
  return usages.some(shortageOf) && isMost(withoutRoom, usages)
}

/** The period in which a shortage began that still lasts. */
function shortSince(nodes: readonly NodeUsage[], length: number): number | undefined {
  const isShort = Array.from({ length }, (_, at) => isShortAt(nodes, at))
  let since: number | undefined
  for (let end = 1; end <= length; end += 1) {
    const from = Math.max(0, end - shortWithin)
    const recent = isShort.slice(from, end)
    if (!isShort.slice(Math.max(0, end - recoveredMin), end).includes(true)) since = undefined
    else if (recent.filter(Boolean).length >= shortMin) since ??= from + recent.indexOf(true)
  }
  return since
}

/** The shortages, ordered by how many nodes had them. */
function shortagesOf(nodes: readonly NodeUsage[]): (ScaleFinding & { readonly nodes: number })[] {
  const shortages = resources.map(code => {
    const short = nodes
      .map(({ periods }) => periods.filter(usage => shortageOf(usage) === code))
      .filter(periods => periods.length > 0)
    const usages = short.flat()
    return {
      code,
      nodes: short.length,
      nodesAsked: nodes.length,
      periods: nodes[0]?.periods.length ?? 0,
      waitMs: Math.max(0, ...usages.map(({ waitMs }) => waitMs)),
      refused: usages.reduce((sum, { refused }) => sum + refused, 0),
    }
  })
  return shortages.filter(shortage => shortage.nodes > 0).sort((a, b) => b.nodes - a.nodes)
}

function pastShortages(nodes: readonly NodeUsage[]): ScaleFinding[] {
  const shortages = shortagesOf(nodes)
  if (shortages.length === 0) return []
  const short = nodes.filter(({ periods }) => periods.some(shortageOf))
  return [...shortages, { code: isMost(short, nodes) ? 'brief' : 'uneven' }]
}

/** The scarcest resource with only `left` nodes, whichever are removed. */
function scarcestResource(nodes: readonly NodeUsage[], left: number): ProjectedLoad {
  const loads = resources.map(of => {
    const capacities = nodes.map(node => capacityOf(node, of)).sort((a, b) => a - b)
    const capacity = capacities.slice(0, left).reduce((sum, one) => sum + one, 0)
    const used = Array.from({ length: periodsMax }, (_, at) =>
      nodes.reduce((sum, node) => sum + usedOf(node, at, of), 0),
    )
    return { of, share: Math.max(...used) / Math.max(1, capacity) }
  })
  const excess = ({ of, share }: ProjectedLoad) => share / leftShareMax[of]
  return loads.reduce((worst, load) => (excess(load) > excess(worst) ? load : worst))
}

function capacityOf({ memoryMb, cores }: NodeUsage, of: ScarceResource): number {
  return of === 'memory' ? memoryMb : of === 'cores' ? cores : 1
}

function usedOf({ periods, cores }: NodeUsage, at: number, of: ScarceResource): number {
  const usage = periods[at]
  if (usage === undefined) return 0
  // Fewer nodes must have room for the queue too, or the hint would soon be `out` again.
  if (of === 'memory') return Math.max(usage.memoryMb, usage.queueMb ?? 0)
  return of === 'cores' ? usage.cores * cores : usage.own
}

/** Shorter waits are not mentioned. */
const waitMsMin = 100

const fullTexts: Readonly<Record<ScarceResource, string>> = {
  memory: 'memory for functions was full',
  cores: 'the cores were saturated',
  fnd: 'fnd itself was saturated',
}

/** Explains a finding to an operator. */
export function describeScaleFinding(finding: ScaleFinding): string {
  switch (finding.code) {
    case 'memory':
    case 'cores':
    case 'fnd': {
      const { code, nodes, nodesAsked, periods } = finding
      const affected = `${nodes} of ${countOf(nodesAsked, 'node')}`
      const where = `in the last ${formatPeriods(periods)} on ${affected}`
      return `${effectOf(finding)} ${where}: ${fullTexts[code]}`
    }
    case 'brief':
      return 'the shortage did not affect most nodes for a full minute of the last two'
    case 'uneven':
      return 'the other nodes had room'
    case 'missing':
      return `${finding.names.join(', ')} did not respond`
    case 'voters':
      return votersText(finding)
    case 'changed':
      return (
        `a node started, joined or left ${formatPeriods(finding.periods)} ago; ` +
        `scaling in needs ${formatPeriods(periodsMax)} of low load`
      )
    case 'load':
      return `${loadText(finding)}, which is too high`
    case 'quiet':
      return (
        `no call lacked a slot in the last ${formatPeriods(periodsMax)}, ` +
        `and ${loadText(finding)}`
      )
  }
}

function effectOf({ waitMs, refused }: Extract<ScaleFinding, { refused: number }>): string {
  const waited = `waited up to ${(waitMs / 1000).toFixed(1)} s for a slot`
  if (refused === 0) return waitMs < waitMsMin ? 'calls competed for resources' : `calls ${waited}`
  const others = waitMs < waitMsMin ? '' : `, others ${waited},`
  return `${countOf(refused, 'call')} found no slot${others}`
}

/** `nodes` counts those that accept calls. A draining node may still be a voter. */
function votersText({ nodes, voters }: Extract<ScaleFinding, { code: 'voters' }>): string {
  if (nodes === 0) return 'no node takes calls'
  if (nodes < voters)
    return `only ${countOf(nodes, 'node')} can accept calls, fewer than the ${voters} voters`
  if (nodes === 1) return 'a cluster needs at least one node'
  if (nodes === 2) return 'both nodes are voters: changes are kept on two disks'
  return `with fewer than ${nodes} nodes, the cluster would tolerate fewer failures`
}

function loadText({ of, share, left }: Extract<ScaleFinding, { share: number }>): string {
  const percent = `${Math.round(100 * share)} %`
  const nodes = countOf(left, 'node')
  if (of === 'memory') return `${nodes} would have had ${percent} of their memory in use`
  if (of === 'cores') return `${nodes} would have had ${percent} of their cores busy`
  return `fnd would have been busy for ${percent} of the time on ${nodes}`
}

function formatPeriods(periods: number): string {
  const seconds = periods * periodS
  return seconds < 120 ? `${seconds} s` : `${Math.round(seconds / 60)} minutes`
}
