import * as is from '../../base/shape.ts'
import type { Strain } from '../../exec/pool/inventory.ts'

/** The figures of one period of `periodS` seconds. Sent to peers as JSON. */
export interface Usage {
  /** Busy share of the cores, from any process: 0 to 1. */
  readonly cores: number
  /** Share of one core that fnd itself took; it serves all calls on one thread. */
  readonly own: number
  /** Average number of running calls that could have run on another node. */
  readonly calls: number
  /** Peak memory of instances, including idle ones. */
  readonly memoryMb: number
  /** Peak of `QueueStrain.neededMb`. */
  readonly queueMb?: number | undefined
  /** The share of the time in which the node could have taken no further call of a function. */
  readonly full?: number | undefined
  /** The longest wait for a slot, unless caused by the function's own limits. */
  readonly waitMs: number
  /** The longest wait that was caused by a lack of memory. */
  readonly memoryWaitMs: number
  /** Calls refused at once for lack of memory. */
  readonly refused: number
}

/** A node's capacity and recent usage. */
export interface NodeUsage {
  readonly id: number
  readonly name: string
  readonly cores: number
  readonly memoryMb: number
  /** Oldest first, at most `periodsMax`, since the last restart or change of membership. */
  readonly periods: readonly Usage[]
}

export interface QueueStrain {
  /** The longest wait of a queued call that this node holds back for lack of memory. */
  readonly memoryWaitMs: number
  /** The memory that a node must have to run its queued calls, which may use only a share. */
  readonly neededMb: number
}

interface Sample extends Strain {
  readonly queueMb?: number
}

export function withQueue(pool: Strain, queue: QueueStrain): Sample {
  return {
    ...pool,
    waitMs: Math.max(pool.waitMs, queue.memoryWaitMs),
    memoryWaitMs: Math.max(pool.memoryWaitMs, queue.memoryWaitMs),
    queueMb: queue.neededMb,
  }
}

export const periodS = 10
/** Ten minutes. */
export const periodsMax = 60
/** One a second. */
const samplesPerPeriod = 10

export class UsageHistory {
  #samples: Sample[] = []
  #refusedBefore = 0
  #periods: readonly Usage[] = []

  /** The oldest first, `periodsMax` at most. */
  get periods(): readonly Usage[] {
    return this.#periods
  }

  /** Must be called once a second. `shares` returns the CPU use since its previous call. */
  sample(strain: Sample, shares: () => Pick<Usage, 'cores' | 'own'>): void {
    this.#samples.push(strain)
    if (this.#samples.length < samplesPerPeriod) return
    const peak = (figure: (sample: Sample) => number) => Math.max(...this.#samples.map(figure))
    const { cores, own } = shares()
    const calls = this.#samples.reduce((sum, sample) => sum + sample.calls, 0) / samplesPerPeriod
    const usage = {
      cores: roundShare(cores),
      own: roundShare(own),
      calls,
      memoryMb: peak(sample => sample.memoryMb),
      full: this.#samples.filter(sample => sample.isFull).length / samplesPerPeriod,
      queueMb: Math.round(peak(sample => sample.queueMb ?? 0)),
      waitMs: Math.round(peak(sample => sample.waitMs)),
      memoryWaitMs: Math.round(peak(sample => sample.memoryWaitMs)),
      refused: strain.refusedTotal - this.#refusedBefore,
    }
    this.#refusedBefore = strain.refusedTotal
    this.#samples = []
    this.#periods = [...this.#periods, usage].slice(-periodsMax)
  }

  /** Discards the history, because the membership changed. */
  restart(): void {
    this.#samples = []
    this.#periods = []
  }
}

function roundShare(share: number): number {
  return Math.round(1000 * share) / 1000
}

/** A summary of a node's recent usage. */
export interface NodeFigures {
  readonly id: number
  readonly name: string
  readonly seconds: number
  readonly waitMs: number
  readonly refused: number
  readonly memoryMb: number
  readonly memoryMbUsed: number
  readonly cores: number
  readonly coresBusy: number
  readonly ownBusy: number
}

export function figuresOf({ id, name, cores, memoryMb, periods }: NodeUsage): NodeFigures {
  const peak = (figure: (usage: Usage) => number) => Math.max(0, ...periods.map(figure))
  return {
    id,
    name,
    cores,
    memoryMb,
    seconds: periods.length * periodS,
    waitMs: peak(usage => usage.waitMs),
    refused: periods.reduce((sum, usage) => sum + usage.refused, 0),
    memoryMbUsed: peak(usage => usage.memoryMb),
    coresBusy: peak(usage => usage.cores),
    ownBusy: peak(usage => usage.own),
  }
}

const isAmount = is.where(is.number, value => value >= 0)
const isUsage = is.objectOf<Usage>({
  cores: isAmount,
  own: isAmount,
  calls: isAmount,
  memoryMb: isAmount,
  queueMb: is.optional(isAmount),
  full: is.optional(isAmount),
  waitMs: isAmount,
  memoryWaitMs: isAmount,
  refused: isAmount,
})

export const isUsageReport = is.object({
  cores: isAmount,
  memoryMb: isAmount,
  periods: is.where(is.array(isUsage), periods => periods.length <= periodsMax),
})
