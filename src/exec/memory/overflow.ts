/** Chooses what to end when the processes of a node really use more than its total. Pure. */

/**
 * Among processes that have grown alike, these roles are ended in this order. `extra`: an instance
 * without which its function still serves. `process`: a worker or a command. `newcomer`: the only
 * instance of a service, which has just started. `last`: any other only instance. `stateful`: the
 * only instance of a service that holds state.
 */
const roles = ['trial', 'extra', 'process', 'newcomer', 'last', 'stateful'] as const
export type Role = (typeof roles)[number]

export interface Consumer {
  readonly role: Role
  readonly usedMb: number
  /** How far the use is above the lowest charge of the process. */
  readonly grownMb: number
  /** The part of `grownMb` that is recent; see `growth.ts`. */
  readonly recentMb: number
  /** The part of `recentMb` that came with the last `patienceMb` that the node has lost. */
  readonly latestMb: number
}

export interface Overflow {
  /** How far the use is above the total. */
  readonly excessMb: number
  /** The part of `excessMb` that must be freed even if other programs have caused it. */
  readonly urgentMb: number
  /** The part of `urgentMb` for which processes that are not growing may be ended. */
  readonly forcedMb: number
  /** The recent growth of all else on the host, fnd and Docker included. */
  readonly outsideMb: number
  /** The excess that is accepted to see whether a service with state is still growing. */
  readonly patienceMb: number
}

/** Less than this is not growth. */
const noiseMb = 8

export function chooseToEnd<T extends Consumer>(all: readonly T[], overflow: Overflow): T[] {
  const chosen: T[] = []
  for (let freedMb = 0; freedMb < overflow.excessMb;) {
    const left = all.filter(one => !chosen.includes(one))
    const next = left.find(({ role }) => role === 'trial') ?? nextToEnd(left, overflow, freedMb)
    if (next === undefined) break
    chosen.push(next)
    freedMb += next.usedMb
  }
  return chosen
}

/**
 * The geometric mean of recent and total growth. By this mean, a long leak outweighs a neighbour's
 * one large request, and a new leak outweighs a large heap that has moved a little.
 */
function growthOf({ recentMb, grownMb }: Consumer): number {
  const meanMb = Math.sqrt(recentMb * grownMb)
  return meanMb < noiseMb ? 0 : meanMb
}

function nextToEnd<T extends Consumer>(
  all: readonly T[],
  { excessMb, urgentMb, forcedMb, outsideMb, patienceMb }: Overflow,
  freedMb: number,
): T | undefined {
  const isPatient = excessMb - freedMb < patienceMb
  const blameOf = (one: T): number => {
    const growthMb = growthOf(one)
    // A database that has warmed its cache has grown much, but has stopped.
    const mayBeExcused = (one.role === 'stateful' && !isPatient) || growthMb <= outsideMb
    const hasStopped = one.latestMb < patienceMb / 3
    return mayBeExcused && hasStopped ? 0 : growthMb
  }
  const mostMb = Math.max(0, ...all.map(blameOf))
  if (mostMb <= outsideMb && freedMb >= urgentMb) return undefined
  if (mostMb === 0 && freedMb >= forcedMb) return undefined
  const [first] = all
    .filter(one => blameOf(one) >= mostMb / 2)
    .sort(
      (a, b) =>
        roles.indexOf(a.role) - roles.indexOf(b.role) ||
        growthOf(b) - growthOf(a) ||
        b.usedMb - a.usedMb,
    )
  return first?.role === 'stateful' && isPatient ? undefined : first
}
