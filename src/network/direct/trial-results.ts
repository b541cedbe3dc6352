/** Decides what the result of a trial connection means, and for how long it counts. Pure. */

export interface Obstacle {
  /** True if the kernel has refused a request, and false if packets do not get through. */
  readonly isRefused: boolean
  readonly detail: string
}

export interface TrialResult {
  /** Undefined if the path works. */
  readonly whyNot: Obstacle | undefined
  /** How many trials in a row have failed, this one included. */
  readonly failures: number
  /** Whether any trial of this path has passed. */
  readonly hasWorked: boolean
}

/** `repeat` makes the next trial at once. `hold` leaves that to the next new connection. */
export interface Expiry {
  readonly afterMs: number
  readonly action: 'repeat' | 'hold'
}

/** The link of a new container can take a second to come up. After that, a failure is reported. */
const retriesMs = [20, 200, 1500]
/** The operator may load a firewall, or remove the cause of a failure, at any time. */
export const validMs = 30_000

export function resultOf(
  previous: TrialResult | undefined,
  whyNot: Obstacle | undefined,
): TrialResult {
  if (whyNot === undefined) return { whyNot, failures: 0, hasWorked: true }
  return {
    whyNot,
    failures: (previous?.failures ?? 0) + 1,
    hasWorked: previous?.hasWorked ?? false,
  }
}

/** `canHold` says whether a new connection can wait for a trial. If so, an idle path gets none. */
export function expiryOf({ failures }: TrialResult, canHold: boolean): Expiry {
  const retryMs = retriesMs[failures - 1]
  if (retryMs !== undefined) return { afterMs: retryMs, action: 'repeat' }
  return { afterMs: validMs, action: canHold ? 'hold' : 'repeat' }
}

/**
 * A trial blocks the event loop, and the kernel normally completes the handshake within `connect`.
 * A path that works gets longer, so that a busy kernel does not send its connections to the relay.
 */
export function trialWaitMsOf(previous: TrialResult | undefined): number {
  return previous?.failures === 0 ? 20 : 1
}

/** Returns the obstacle once it is worth reporting. */
export function lastingObstacleOf(result: TrialResult): Obstacle | undefined {
  const { whyNot, failures, hasWorked } = result
  if (whyNot === undefined) return undefined
  if (!hasWorked) return failures > retriesMs.length ? whyNot : undefined
  return { ...whyNot, detail: `${whyNot.detail}, although the path has worked before` }
}
