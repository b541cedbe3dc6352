/**
 * Derives from the host's available memory what the node's processes may use together, and how
 * serious it is when they use more.
 */
import type { HostMemory } from '../host/host-memory.ts'
import { Growth, recentMb, type Sample } from './growth.ts'
import type { Meter } from './meter.ts'
import type { Consumer, Overflow } from './overflow.ts'

/** The share of the host's reserve that other programs may take before anything must be ended. */
const toleratedShare = 1 / 3
/** With less than this share of the reserve left, there is no time for an orderly stop. */
const criticalShare = 1 / 3
const patienceShare = 1 / 8
const patienceMbMax = 24
/** What stopping instances may use beyond the total, unless that is over half of the reserve. */
const overdraftMbMax = 128
/**
 * A program that goes on growing would take whatever is freed for it, app after app. So steady
 * processes are ended for other programs only once in this time, and the kernel does the rest.
 */
const sparedMs = 600_000
/** A process that has recently grown by this much since its start may be leaking. */
const suspectMb = 64

export class Budget {
  /** What the processes may use together, given all else on the host. */
  totalMb: number
  /** What the processes really use together. */
  usedMb = 0
  availableMb = Number.POSITIVE_INFINITY
  /** The growth of the processes that are filling the node. An overflow ends those first. */
  suspectedMb = 0
  readonly #host: HostMemory
  readonly #totalMbMax: number
  readonly #growth = new Growth<Meter>()
  #suspects: Meter[] = []
  #sparedUntilMs = 0

  constructor(host: HostMemory, totalMbMax: number) {
    this.#host = host
    this.#totalMbMax = totalMbMax
    this.totalMb = totalMbMax
  }

  /** Keeps the last figure if the host cannot be read. */
  readHost(): void {
    this.availableMb = this.#host.availableMb() ?? this.availableMb
  }

  /** Takes the use that was measured together with the last `readHost`. */
  update(meters: readonly Meter[], functionsMb: number, nowMs: number): void {
    this.usedMb = meters.reduce((sum, { usedMb }) => sum + usedMb, functionsMb)
    const offeredMb = Math.floor(this.usedMb - this.missingMb)
    this.totalMb = Math.max(0, Math.min(this.#totalMbMax, offeredMb))
    const sizesOf = () => new Map(meters.map(one => [one, one.usedMb]))
    this.#growth.record(this.totalMb, this.roomMb, sizesOf, nowMs)
    this.#findSuspects(meters, nowMs)
  }

  /** Negative while the use is above the total. */
  get roomMb(): number {
    return this.totalMb - this.usedMb
  }

  /** How much of the host's reserve is in use; negative while none is. */
  get missingMb(): number {
    return this.#host.reserveMb - this.availableMb
  }

  /** Whether the host can wait for a process to stop by itself. */
  get hasTime(): boolean {
    return this.availableMb > this.#host.reserveMb * criticalShare
  }

  get overdraftMb(): number {
    const spareMb = this.#host.reserveMb / 2 - this.missingMb - this.roomMb
    return Math.max(0, Math.min(overdraftMbMax, spareMb))
  }

  get #patienceMb(): number {
    return Math.min(patienceMbMax, this.#host.reserveMb * patienceShare)
  }

  growthOf(meter: Meter): Omit<Consumer, 'role'> {
    const { usedMb, admittedMb } = meter
    const sizeIn = ({ sizesMb }: Sample<Meter>) => Math.max(admittedMb, sizesMb.get(meter) ?? 0)
    const since = (lostMb: number): number =>
      Math.max(0, usedMb - this.#growth.valueAt(this.roomMb + lostMb, sizeIn))
    const grownMb = Math.max(0, usedMb - admittedMb)
    return { usedMb, grownMb, recentMb: since(recentMb), latestMb: since(this.#patienceMb) }
  }

  #findSuspects(meters: readonly Meter[], nowMs: number): void {
    const sinceStartMb = ({ usedMb, startedMb }: Meter) => usedMb - (startedMb ?? usedMb)
    const isSuspect = (one: Meter): boolean =>
      sinceStartMb(one) >= suspectMb &&
      // The host has the memory of an exiting process back before the pool has.
      (this.#suspects.includes(one) || this.growthOf(one).recentMb >= suspectMb)
    this.#suspects = this.#growth.isRising(nowMs) ? meters.filter(isSuspect) : []
    const takenMb = this.#suspects.reduce((sum, one) => sum + sinceStartMb(one), 0)
    this.suspectedMb = Math.floor(takenMb)
  }

  /** `stayingMb` is the use of the processes that are not about to exit anyway. */
  overflowOf(stayingMb: number, nowMs: number): Overflow {
    const overCapMb = stayingMb - this.#totalMbMax
    const intoReserveMb = this.missingMb - (this.usedMb - stayingMb)
    const urgentMb = Math.max(overCapMb, intoReserveMb - this.#host.reserveMb * toleratedShare)
    const totalBeforeMb = this.#growth.valueAt(this.roomMb + recentMb, ({ totalMb }) => totalMb)
    return {
      excessMb: Math.max(overCapMb, intoReserveMb),
      urgentMb,
      forcedMb: nowMs < this.#sparedUntilMs ? overCapMb : urgentMb,
      outsideMb: Math.max(0, totalBeforeMb - this.totalMb),
      patienceMb: this.#patienceMb,
    }
  }

  /** Called when a process was ended although other programs have grown more; see `sparedMs`. */
  spareSteady(nowMs: number): void {
    this.#sparedUntilMs = nowMs + sparedMs
  }
}
