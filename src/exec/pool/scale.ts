/**
 * Decides when to start another instance. Pure arithmetic over one function's measurements.
 *
 * An instance costs memory and a cold start, so it is started only for existing work: more calls
 * wait than the starting instances will take, and the expected wait (waiting × run time ÷ slots)
 * is longer than a start, or is noticeable and does not go away.
 *
 * Run time is wall time, which does not distinguish computing from I/O, and more instances than
 * cores help only with I/O. Two rules keep CPU-bound functions small: very short calls, and calls
 * that got slower as instances were added, need a sustained backlog before they get another
 * instance beyond those that calls spread over (`spread.ts`).
 */

/** Assumed start time until one is measured; between a process (25 ms) and a container (370 ms). */
export const startMsDefault = 100

/** Weight of a new sample: about the last ten count, so a changed function is noticed soon. */
const sampleWeight = 0.1

/**
 * Samples before run time counts as known; the smallest of them is the first estimate, because the
 * first call of a fresh instance compiles its code and says nothing about the next.
 */
export const runSamplesMin = 4

/**
 * A running call older than this is slow, regardless of the average. It is longer than a garbage
 * collection or a brief stall of a busy host, which must not start instances.
 */
export const stalledMs = 200

/**
 * Calls shorter than this are mostly CPU-bound: slots beyond the cores that they fill gain little
 * (measured with 2, 4 and 8 slots on two cores).
 */
export const quickMs = 10

/** How long calls must have waited without a break before that alone is worth an instance. */
const lastingMs = 1000

/**
 * How long a backlog of quick or slowed calls must last, or be expected to last. A burst of a
 * thousand calls of 1 ms finishes sooner, even on one core; real overload does not.
 */
const backlogMsMin = 2000

/** Run time above this multiple of what it was on one instance per core: the cores are full. */
const slowdownMax = 1.5

/**
 * A call must have waited this long before its function gets more instances than its `width`.
 * Shorter waits need no remedy, and by then it is known whether the cores are saturated.
 */
export const settleMs = 100

/**
 * Replaces `backlogMsMin` while the host's cores are saturated: another instance takes CPU time
 * from the others, and helps only if its calls mostly wait for I/O.
 */
const saturatedBacklogMsMin = 10_000
/**
 * The shortest wait that counts while saturated. Many callers of a quick function always wait a
 * little for fnd itself, which more instances do not change.
 */
const saturatedWaitMs = 1000

export interface Pressure {
  readonly waiting: number
  /** Instances that take calls or will: ready or starting, not doomed. */
  readonly instances: number
  readonly starting: number
  readonly concurrency: number
  /** Instances to start as soon as calls wait: one per core, or fewer if they fill fewer cores. */
  readonly width: number
  /** How long the call at the front of the queue has waited. */
  readonly oldestWaitMs: number
  /** How long that call had waited before. The durable queue lets only a few calls in at a time. */
  readonly earlierWaitMs?: number | undefined
  /** The host's cores are busy, with any process. */
  readonly isSaturated: boolean
  /** Smoothed run time; undefined until `runSamplesMin` calls have finished. */
  readonly runMs: number | undefined
  /** Run time, sampled only while no more instances than cores were busy. */
  readonly runMsUncrowded: number | undefined
  /** Age of the oldest running call, or less; 0 where it was not looked up. */
  readonly oldestMs: number
  /** Smoothed start time. */
  readonly startMs: number
  /** How long there have been waiting calls without a break. */
  readonly waitingMs: number
  /** How long the expected wait has been above `toleratedWaitMs` without a break. */
  readonly pressedMs: number
}

/** Expected wait of the call at the back of the queue, or undefined while nothing is known. */
export function expectedWaitMs(p: Pressure): number | undefined {
  const runMs = p.oldestMs >= stalledMs ? Math.max(p.runMs ?? 0, p.oldestMs) : p.runMs
  if (runMs === undefined || p.instances === 0) return undefined
  return Math.max(p.earlierWaitMs ?? 0, (p.waiting * runMs) / (p.instances * p.concurrency))
}

/**
 * The longest expected wait that is not worth an instance. A burst that ends before a start does
 * gains nothing from it. A backlog that outlasts a start delays every later call too, so a slow
 * start is then no reason to let them wait.
 */
export function toleratedWaitMs({ startMs, waitingMs }: Pressure): number {
  const isSustained = waitingMs > Math.max(backlogMsMin, startMs)
  return isSustained ? Math.min(startMs, settleMs) : startMs
}

export function wantsStart(p: Pressure): boolean {
  if (p.waiting <= p.starting * p.concurrency) return false
  if (p.instances === 0) return true
  const waitMs = expectedWaitMs(p)
  if (waitMs === undefined) return p.instances < p.width
  const hasRoom = p.instances < p.width
  // With one call at a time, the function idles while a response and the next call are in transit,
  // so while calls never stop waiting a second core is worth a start, however short each wait is.
  const isLasting = p.concurrency === 1 && p.waitingMs > lastingMs
  if (waitMs <= toleratedWaitMs(p)) return hasRoom && isLasting
  if (hasRoom) return true
  if (p.oldestWaitMs < settleMs) return false
  if (p.isSaturated) {
    return p.pressedMs > saturatedBacklogMsMin && p.oldestWaitMs >= saturatedWaitMs
  }
  if (p.runMs === undefined) return true
  if (p.runMsUncrowded !== undefined && p.runMs > slowdownMax * p.runMsUncrowded) {
    return p.pressedMs > backlogMsMin
  }
  // For a backlog that arrived at once, the expected wait falls as fast as its age grows: the sum
  // stays below `backlogMsMin` throughout. For a sustained overload, the sum grows.
  if (p.runMs < quickMs && p.oldestMs < stalledMs) return waitMs + p.pressedMs > backlogMsMin
  return true
}

/** A moving average of durations, seeded with the smallest of the first samples. */
export class Estimate {
  #value = 0
  #samples = 0
  readonly #samplesMin: number

  constructor(samplesMin: number) {
    this.#samplesMin = samplesMin
  }

  add(sampleMs: number): void {
    this.#samples += 1
    if (this.#samples === 1) this.#value = sampleMs
    else if (this.#samples <= this.#samplesMin) this.#value = Math.min(this.#value, sampleMs)
    else this.#value += (sampleMs - this.#value) * sampleWeight
  }

  get ms(): number | undefined {
    return this.#samples >= this.#samplesMin ? this.#value : undefined
  }
}
