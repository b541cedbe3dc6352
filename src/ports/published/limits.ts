/** Counts the connections and flows of a node's published ports against their limits. Pure. */

export interface Limits {
  readonly perNode: number
  readonly perApp: number
  readonly perPort: number
  /** For one client's address at one port. */
  readonly perClient: number
}

export interface Owner {
  readonly appId: string
  readonly portKey: string
  readonly clientKey: string
}

const perNodeMax = 20_000

/**
 * A connection takes up to two file descriptors. Private ports may take half of all descriptors,
 * and published ports a quarter. Flows have the same limits apart from those, and take one each.
 */
export function limitsFor(openFilesMax: number): Limits {
  const perNode = Math.min(perNodeMax, Math.floor(openFilesMax / 8))
  const [perApp, perPort, perClient] = [perNode >> 1, perNode >> 2, perNode >> 3]
  return { perNode, perApp, perPort, perClient }
}

interface PortLoad {
  readonly appId: string
  readonly size: number
}

/**
 * Chooses the UDP port that gives up a flow when a new flow of `own` has met the limit of its app
 * or of the node. That is the fullest port, so that idle flows lock out no other port or app.
 */
export function portToShrink<Port extends PortLoad>(
  own: Port,
  all: readonly Port[],
  { perApp }: Limits,
): Port {
  const totals = new Map<string, number>()
  for (const { appId, size } of all) totals.set(appId, (totals.get(appId) ?? 0) + size)
  const totalOf = ({ appId }: Port): number => totals.get(appId) ?? 0
  const isAppFull = totalOf(own) >= perApp
  return all
    .filter(({ appId }) => !isAppFull || appId === own.appId)
    .reduce(
      (most, one) => ((totalOf(one) - totalOf(most) || one.size - most.size) > 0 ? one : most),
      own,
    )
}

export class Slots {
  readonly limits: Limits
  readonly #counts = new Map<string, number>()

  constructor(limits: Limits) {
    this.limits = limits
  }

  /** Returns the function that frees the slot, or undefined if a limit has been reached. */
  take({ appId, portKey, clientKey }: Owner): (() => void) | undefined {
    const { perNode, perApp, perPort, perClient } = this.limits
    const counters = [
      ['', perNode],
      [appId, perApp],
      [portKey, perPort],
      [`${portKey} ${clientKey}`, perClient],
    ] as const
    if (counters.some(([key, max]) => (this.#counts.get(key) ?? 0) >= max)) return undefined
    for (const [key] of counters) this.#add(key, 1)
    return () => {
      for (const [key] of counters) this.#add(key, -1)
    }
  }

  #add(key: string, change: number): void {
    const count = (this.#counts.get(key) ?? 0) + change
    if (count === 0) this.#counts.delete(key)
    else this.#counts.set(key, count)
  }
}
