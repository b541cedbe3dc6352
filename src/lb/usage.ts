/** A node's resource usage in the last minutes. Sampled, so that it adds nothing to a call. */
import { FndError } from '../errors.ts'
import type { Strain } from '../exec/pool/inventory.ts'

/** The figures of `periodS` seconds. */
export interface Usage {
  /** Share of the cores that was busy, with whatever it was: 0 to 1. */
  readonly cores: number
  /** Share of one core that fnd itself took; it serves all calls on one thread. */
  readonly own: number
  /** Calls under way that could as well have run elsewhere, on average. */
  readonly calls: number
  /** Peak memory of instances, including idle ones. */
  readonly memoryMb: number
  /** The longest wait for a slot, unless caused by the function's own limits. */
  readonly waitMs: number
  /** The longest wait that was caused by a lack of memory. */
  readonly memoryWaitMs: number
  /** Calls refused at once for want of memory. */
  readonly refused: number
}

/** A node and its last minutes. */
export interface NodeUsage {
  readonly id: number
  readonly name: string
  readonly cores: number
  readonly memoryMb: number
  /** Oldest first, at most `periodsMax`, since the last restart or change of membership. */
  readonly periods: readonly Usage[]
}

export const periodS = 10
/** Ten minutes. */
export const periodsMax = 60
/** One a second. */
const looksPerPeriod = 10

export class UsageHistory {
  #looks: Strain[] = []
  #refusedBefore = 0
  #periods: readonly Usage[] = []

  /** The oldest first, `periodsMax` at most. */
  get periods(): readonly Usage[] {
    return this.#periods
  }

  /** To be called once a second; `shares` are those since it was last asked for them. */
  look(strain: Strain, shares: () => Pick<Usage, 'cores' | 'own'>): void {
    this.#looks.push(strain)
    if (this.#looks.length < looksPerPeriod) return
    const most = (figure: (look: Strain) => number) => Math.max(...this.#looks.map(figure))
    const { cores, own } = shares()
    const calls = this.#looks.reduce((sum, look) => sum + look.calls, 0) / looksPerPeriod
    const usage = {
      ...{ cores: rounded(cores), own: rounded(own), calls },
      memoryMb: most(look => look.memoryMb),
      waitMs: Math.round(most(look => look.waitMs)),
      memoryWaitMs: Math.round(most(look => look.memoryWaitMs)),
      refused: strain.refusedTotal - this.#refusedBefore,
    }
    this.#refusedBefore = strain.refusedTotal
    this.#looks = []
    this.#periods = [...this.#periods, usage].slice(-periodsMax)
  }

  /** Discards the history, because the membership changed. */
  restart(): void {
    this.#looks = []
    this.#periods = []
  }
}

function rounded(share: number): number {
  return Math.round(1000 * share) / 1000
}

/** A node's last minutes in short. */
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
  const most = (figure: (usage: Usage) => number) => Math.max(0, ...periods.map(figure))
  return {
    ...{ id, name, cores, memoryMb },
    seconds: periods.length * periodS,
    waitMs: most(usage => usage.waitMs),
    refused: periods.reduce((sum, usage) => sum + usage.refused, 0),
    memoryMbUsed: most(usage => usage.memoryMb),
    coresBusy: most(usage => usage.cores),
    ownBusy: most(usage => usage.own),
  }
}

const names = ['cores', 'own', 'calls', 'memoryMb', 'waitMs', 'memoryWaitMs', 'refused'] as const

/** Parses another node's usage. Throws `FndError` if malformed. */
export function usageFrom(head: unknown): Omit<NodeUsage, 'id' | 'name'> {
  const { cores, memoryMb, periods } = (head ?? {}) as Partial<NodeUsage>
  const isAmount = (value: unknown) => Number.isFinite(value) && (value as number) >= 0
  const isSound =
    isAmount(cores) &&
    isAmount(memoryMb) &&
    Array.isArray(periods) &&
    periods.length <= periodsMax &&
    periods.every(usage => names.every(name => isAmount(usage?.[name])))
  if (!isSound) throw new FndError('peer-outcome-unknown', { detail: 'it sent no usage' })
  return { cores, memoryMb, periods } as Omit<NodeUsage, 'id' | 'name'>
}
