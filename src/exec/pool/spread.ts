/**
 * Decides how many instances a function's calls spread over. Pure arithmetic over CPU readings.
 *
 * An instance that responds in microseconds serves many calls on a fraction of a core; a second one
 * then gains nothing and takes time from fnd itself (measured with two cores: a fifth of the
 * throughput at 32 connections, a third at 1,000). A CPU-bound instance fills its core, and its
 * calls wait for each other although none waits for a slot. Wall time cannot distinguish the two
 * cases, but CPU time can. So calls are packed on as many instances as the cores that they fill.
 */

/** From this share of a core on, an instance has no time left for more calls. */
export const fullShare = 0.85
/** With one instance fewer, each must stay below this share, or the instance is added again. */
const shrinkShare = 0.65
/** Consecutive samples that must agree: the JIT compiler of a new instance fills cores too. */
export const samplesMin = 3

/** CPU time of all processes of an instance, read from outside. */
export interface CpuReading {
  readonly cpuMs: number
  readonly atMs: number
}

/**
 * Share of one core between two readings, capped at 1: time on other threads, such as those of the
 * garbage collector, is no reason for another instance.
 */
export function shareBetween(from: CpuReading | undefined, to: CpuReading): number {
  if (from === undefined || to.atMs <= from.atMs) return 0
  return Math.min(1, Math.max(0, to.cpuMs - from.cpuMs) / (to.atMs - from.atMs))
}

export class Spread {
  /** Instances that calls spread over before idle ones are left alone; at most one per core. */
  width = 1
  /** Consecutive samples that found too few instances (above zero), or too many (below). */
  #streak = 0

  /**
   * Adds a sample; `share` is the sum over the instances in use. There is no use for more instances
   * than `running` calls, nor for another one while the host's cores or fnd itself are saturated.
   */
  addSample(share: number, running: number, cpus: number, isSaturated: boolean): void {
    const isFull = share >= fullShare * this.width && running > this.width && this.width < cpus
    const canShrink = this.width > 1 && share < shrinkShare * (this.width - 1)
    if (isFull && !isSaturated) this.#streak = Math.max(0, this.#streak) + 1
    else if (canShrink) this.#streak = Math.min(0, this.#streak) - 1
    else this.#streak = 0
    if (Math.abs(this.#streak) < samplesMin) return
    this.width += Math.sign(this.#streak)
    this.#streak = 0
  }

  /** CPU time is unavailable, so calls spread as if each instance filled its core. */
  useAllCores(cpus: number): void {
    this.width = cpus
    this.#streak = 0
  }
}
