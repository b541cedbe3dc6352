/**
 * The scale hint: whether the cluster needs more machines or fewer, from its nodes' usage in the
 * last minutes. It keeps no state, so all nodes give the same hint.
 *
 * `out` needs a shortage of memory or cores on most nodes. Waits caused by a function's own limits,
 * or by a single call that computes, do not count, since no machine would help. `in` needs a long
 * quiet period whose load the remaining nodes could have carried with headroom. The gap between the
 * two, and hysteresis on `out`, keep the hint from flapping.
 */
import { type NodeUsage, periodsMax, type Usage } from './usage.ts'

/** The nodes that take calls; those that drain or leave do not count. */
export interface ScaleView {
  readonly nodes: readonly NodeUsage[]
  /** Names of the nodes that could not be asked. */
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
  readonly findings: readonly Finding[]
}

/** The scarce resource: memory for functions, cores, or time of fnd's own thread. */
export type Lack = 'memory' | 'cores' | 'fnd'

export type Finding =
  | {
      readonly code: Lack
      readonly nodes: number
      readonly nodesAsked: number
      readonly periods: number
      readonly waitMs: number
      readonly refused: number
    }
  /** A shortage that was too brief, or on too few nodes, to justify another machine. */
  | { readonly code: 'brief' | 'uneven' }
  | { readonly code: 'missing'; readonly names: readonly string[] }
  | { readonly code: 'voters'; readonly nodes: number }
  /** The membership changed `periods` ago. */
  | { readonly code: 'changed'; readonly periods: number }
  /** The load that `left` nodes would have carried: too much, or little enough. */
  | ({ readonly code: 'load' | 'quiet'; readonly left: number } & Load)

export interface Load {
  readonly of: Lack
  /** Peak use as a share of the remaining capacity. */
  readonly share: number
}

const allLacks: readonly Lack[] = ['memory', 'cores', 'fnd']

/** `out` begins when one minute of two was short of something, and ends after three without. */
const shortMin = 6
const shortWithin = 12
const wellMin = 18
/** Callers notice such a wait, and no hiccup of a busy host takes as long. */
const waitMsMax = 200
/** From this share on cores are full, and so is fnd's own thread. */
const fullShare = 0.9
/** Saturated nodes do not show how much is missing: add a quarter, then measure again. */
const growth = 0.25
/** Highest acceptable use on the remaining nodes after scaling in. */
const leftShareMax: Readonly<Record<Lack, number>> = { memory: 0.8, cores: 0.6, fnd: 0.6 }

export function scaleHint({ nodes: asked, missing, voters }: ScaleView): ScaleHint {
  const there = asked.length + missing.length
  // Usage from before the newest node joined does not describe the current cluster.
  const length = Math.min(periodsMax, ...asked.map(({ periods }) => periods.length))
  const nodes = asked.map(node => latest(node, length))
  const unasked: Finding[] = missing.length > 0 ? [{ code: 'missing', names: missing }] : []
  const since = shortSince(nodes, length)
  if (since !== undefined) {
    const lacks = lacksOf(nodes.map(node => latest(node, length - since)))
    const wanted = there + Math.max(1, Math.floor(there * growth))
    return { hint: 'out', wanted, there, findings: [...lacks, ...unasked] }
  }
  const obstacles = [...passedLacks(nodes), ...unasked]
  if (there <= Math.max(1, voters)) obstacles.push({ code: 'voters', nodes: there })
  if (length < periodsMax) obstacles.push({ code: 'changed', periods: length })
  if (obstacles.length > 0) return { hint: 'steady', wanted: there, there, findings: obstacles }
  return fewest(nodes, Math.max(1, voters))
}

/** As few nodes as could have carried all there was, and `min` at least. */
function fewest(nodes: readonly NodeUsage[], min: number): ScaleHint {
  const there = nodes.length
  for (let left = min; left < there; left += 1) {
    const load = heaviest(nodes, left)
    if (load.share > leftShareMax[load.of]) continue
    return { hint: 'in', wanted: left, there, findings: [{ code: 'quiet', left, ...load }] }
  }
  const left = there - 1
  const findings = [{ code: 'load', left, ...heaviest(nodes, left) } as const]
  return { hint: 'steady', wanted: there, there, findings }
}

function latest(node: NodeUsage, length: number): NodeUsage {
  return { ...node, periods: node.periods.slice(node.periods.length - length) }
}

function lackOf(usage: Usage | undefined): Lack | undefined {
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

/** The period in which a shortage began that still lasts. */
function shortSince(nodes: readonly NodeUsage[], length: number): number | undefined {
  const lacksAt = (at: number) => nodes.filter(({ periods }) => lackOf(periods[at]) !== undefined)
  const isShort = Array.from({ length }, (_, at) => isMost(lacksAt(at), nodes))
  let since: number | undefined
  for (let end = 1; end <= length; end += 1) {
    const from = Math.max(0, end - shortWithin)
    const recent = isShort.slice(from, end)
    if (!isShort.slice(Math.max(0, end - wellMin), end).includes(true)) since = undefined
    else if (recent.filter(Boolean).length >= shortMin) since ??= from + recent.indexOf(true)
  }
  return since
}

/** The shortages, ordered by how many nodes had them. */
function lacksOf(nodes: readonly NodeUsage[]): (Finding & { readonly nodes: number })[] {
  const lacks = allLacks.map(code => {
    const short = nodes
      .map(({ periods }) => periods.filter(usage => lackOf(usage) === code))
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
  return lacks.filter(lack => lack.nodes > 0).sort((a, b) => b.nodes - a.nodes)
}

function passedLacks(nodes: readonly NodeUsage[]): Finding[] {
  const lacks = lacksOf(nodes)
  if (lacks.length === 0) return []
  const short = nodes.filter(({ periods }) => periods.some(lackOf))
  return [...lacks, { code: isMost(short, nodes) ? 'brief' : 'uneven' }]
}

/** The scarcest resource with only `left` nodes, whichever are removed. */
function heaviest(nodes: readonly NodeUsage[], left: number): Load {
  const loads = allLacks.map(of => {
    const rooms = nodes.map(node => roomOf(node, of)).sort((a, b) => a - b)
    const room = rooms.slice(0, left).reduce((sum, one) => sum + one, 0)
    const used = Array.from({ length: periodsMax }, (_, at) =>
      nodes.reduce((sum, node) => sum + usedOf(node, at, of), 0),
    )
    return { of, share: Math.max(...used) / Math.max(1, room) }
  })
  const excess = ({ of, share }: Load) => share / leftShareMax[of]
  return loads.reduce((worst, load) => (excess(load) > excess(worst) ? load : worst))
}

function roomOf({ memoryMb, cores }: NodeUsage, of: Lack): number {
  return of === 'memory' ? memoryMb : of === 'cores' ? cores : 1
}

function usedOf({ periods, cores }: NodeUsage, at: number, of: Lack): number {
  const usage = periods[at]
  if (usage === undefined) return 0
  return of === 'memory' ? usage.memoryMb : of === 'cores' ? usage.cores * cores : usage.own
}
