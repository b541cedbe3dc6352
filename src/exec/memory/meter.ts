/** Follows the memory of one service instance, worker, command or trial start. */
import { type FnSpec, type MeasuredProcess, memoryLimitMbOf, nodeMemoryText } from '../driver.ts'
import { chargeOf } from '../pool/estimates.ts'

export type MeterKind = 'instance' | 'trial' | 'worker' | 'command'

/** An instance that overflows the node this soon after its start never had room. */
const newcomerMs = 10_000

export class Meter {
  readonly kind: MeterKind
  /** The process type; `exec` for a one-off command. */
  readonly type: string
  spec: FnSpec
  /** Undefined before the process starts and after it exits. */
  process: MeasuredProcess | undefined
  usedMb = 0
  chargeMb: number
  /** The lowest charge of the process so far, or since `confirm` if that was called. */
  admittedMb: number
  spawnedMs = 0
  /** The charge when the start was over. Until then, the charge does not fall. */
  startedMb: number | undefined
  /** The node had room for the process when its start was over. */
  hasFitted = false
  /** The process was ended because the node needed its memory. */
  isEnded = false
  /** Why the process is being ended. Set only during its grace period. */
  #graceReason: string | undefined

  constructor(kind: MeterKind, spec: FnSpec, type: string, expectedMb: number) {
    this.kind = kind
    this.spec = spec
    this.type = type
    this.chargeMb = expectedMb
    this.admittedMb = expectedMb
  }

  get isRunning(): boolean {
    return this.process !== undefined && !this.isEnded
  }

  isNewcomer(nowMs: number): boolean {
    return !this.hasFitted || nowMs - this.spawnedMs < newcomerMs
  }

  end(detail: string, graceMs: number): void {
    const reason = nodeMemoryText(detail)
    this.isEnded = true
    this.#graceReason = graceMs > 0 ? reason : undefined
    this.process?.endForNode(reason, graceMs)
  }

  /** Kills the process if `end` has given it a grace period. */
  endGrace(): void {
    if (this.#graceReason !== undefined) this.process?.endForNode(this.#graceReason, 0)
    this.#graceReason = undefined
  }

  /** Keeps the last figures if the process cannot be read. */
  read(): void {
    const bytes = this.process?.heldBytes()
    if (bytes === undefined) return
    // The host may not have the memory back yet, which must not count against other processes.
    this.usedMb = Math.max(bytes / 2 ** 20, this.isEnded ? this.usedMb : 0)
    const chargeMb = chargeOf(this.usedMb, memoryLimitMbOf(this.spec))
    this.chargeMb = this.startedMb === undefined ? Math.max(chargeMb, this.chargeMb) : chargeMb
    this.admittedMb = Math.min(this.admittedMb, this.chargeMb)
  }

  /**
   * Records that the process fitted the node. The memory that it took for its start no longer
   * counts as growth, so a later start cannot displace it.
   */
  confirm(): void {
    if (this.hasFitted || this.startedMb === undefined) return
    this.hasFitted = true
    this.admittedMb = this.startedMb
  }

  admitAsItIs(): void {
    this.read()
    this.admittedMb = this.chargeMb
  }

  markStarted(): void {
    // `read` may lower the charge only once `startedMb` is set.
    this.startedMb = this.chargeMb
    this.read()
    this.startedMb = this.chargeMb
  }
}
