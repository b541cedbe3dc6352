/**
 * Makes the snapshots of several volumes on one node show the same instant.
 *
 * Each volume takes its own locks, and waits for the others three times: when it has copied ahead,
 * when nothing can start on it, and when it is frozen. Once all are frozen, each is read and thawed
 * on its own, because what a thawed service does cannot change a volume that is still frozen. Every
 * wait has a limit, so no lock can cause a deadlock. A volume that is late gets its own instant.
 *
 * A volume that is known to equal its last snapshot can stay out. That snapshot shows the group's
 * instant too, provided that the volume is still unchanged when the others are frozen.
 */

import { FndError } from '../../base/errors.ts'
import type { TimerClock } from '../../base/time/clock.ts'
import { withTimeout } from '../../base/time/wait.ts'
import { Barrier } from '../locks/barrier.ts'

/** The limits get shorter as more is held up: first restarts, then starts, and then requests. */
const waitsMs = { copied: 30_000, locked: 10_000, frozen: 5000 }
/** On Btrfs, a volume is copied after its pause, so this wait includes the time for copying. */
const recordingWaitMs = waitsMs.copied + 10_000

type Stage = keyof typeof waitsMs

/** A volume that stayed out has changed, so the group's snapshots must be taken again with it. */
export class IncompleteGroupError extends FndError {
  constructor() {
    super('volume-busy')
  }
}

export class SnapshotGroup {
  /** Set once a snapshot has been given up with `IncompleteGroupError`. */
  isIncomplete = false
  readonly #areOthersUnchanged: () => boolean
  readonly #clock: TimerClock
  readonly #names: readonly string[]
  readonly #barriers: Readonly<Record<Stage, Barrier>>
  readonly #ends: ReadonlyMap<string, PromiseWithResolvers<void>>
  readonly #late = new Set<string>()
  readonly #frozen = new Set<string>()
  #hasChanges = false
  #atMs: number | undefined

  /** `names` has servers before their clients. */
  constructor(clock: TimerClock, names: readonly string[], areOthersUnchanged = () => true) {
    this.#areOthersUnchanged = areOthersUnchanged
    this.#clock = clock
    this.#names = names
    this.#barriers = {
      copied: new Barrier(clock, names, waitsMs.copied),
      locked: new Barrier(clock, names, waitsMs.locked),
      frozen: new Barrier(clock, names, waitsMs.frozen),
    }
    this.#ends = new Map(names.map(name => [name, Promise.withResolvers()]))
  }

  /** Whether the volume's snapshot may be from after the group's instant. */
  isLate(name: string): boolean {
    return this.#late.has(name)
  }

  /** A volume without changes must pause too if another does, since it may change until then. */
  async needsPause(name: string, hasChanges: boolean): Promise<boolean> {
    this.#hasChanges ||= hasChanges
    // A snapshot that has run out of room begins again.
    if (this.#frozen.has(name)) this.#late.add(name)
    await this.#meet('copied', name)
    return this.#hasChanges
  }

  untilAllLocked(name: string): Promise<void> {
    return this.#meet('locked', name)
  }

  /** Resolves with the time of the volume's snapshot. */
  async untilAllFrozen(name: string): Promise<number> {
    await this.#meet('frozen', name)
    this.#frozen.add(name)
    if (this.isLate(name) || this.#atMs === undefined)
      this.isIncomplete ||= !this.#areOthersUnchanged()
    if (this.isIncomplete) throw new IncompleteGroupError()
    if (this.isLate(name)) return this.#clock.nowMs()
    this.#atMs ??= this.#clock.nowMs()
    return this.#atMs
  }

  /**
   * Waits until the snapshots of the volume's clients are recorded. If the node is lost between two
   * records, a database must not be ahead of the uploads that it refers to.
   */
  async untilClientsRecorded(name: string): Promise<void> {
    const clients = this.#names.slice(this.#names.indexOf(name) + 1)
    const ends = clients.flatMap(one => (this.isLate(one) ? [] : this.#ends.get(one)?.promise))
    if (ends.length > 0) await withTimeout(this.#clock, Promise.all(ends), recordingWaitMs)
  }

  /** Call it when the volume's snapshot has been recorded, or has failed. */
  end(name: string): void {
    this.#leave(name)
    this.#ends.get(name)?.resolve()
  }

  async #meet(stage: Stage, name: string): Promise<void> {
    if (this.isLate(name)) return
    for (const late of await this.#barriers[stage].arrive(name)) {
      this.#late.add(late)
      this.#leave(late)
    }
  }

  #leave(name: string): void {
    for (const barrier of Object.values(this.#barriers)) barrier.leave(name)
  }
}
