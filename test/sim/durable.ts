/**
 * The state machine of one process, on its node's disk. Settled state survives a kill; state after
 * the last flush survives a power loss only by chance.
 */
import { FndError } from '../../src/base/errors.ts'
import type { ConfState } from '../../src/raft/core/types.ts'
import type { CommittedEntry, Scheduler } from '../../src/raft/ports.ts'
import type { PrimaryMachine } from '../../src/store/machine.ts'
import type { Outcome } from '../../src/store/state/applied.ts'
import type { SimDisk } from './disk.ts'
import type { SimMachine } from './machine.ts'
import type { Prng } from './prng.ts'
import type { World } from './world.ts'

const flushMeanMs = 10
const installMeanMs = 50

export interface MachineEvents {
  /** Called before the entry takes effect; `onState` reports the hash of the resulting state. */
  onApply(entry: CommittedEntry): void
  onState(index: number, hash: string): void
  failpoint(where: string): void
}

export class DurableMachine implements PrimaryMachine {
  readonly inner: SimMachine
  readonly #world: World
  readonly #disk: SimDisk
  readonly #prng: Prng
  readonly #scheduler: Scheduler
  readonly #events: MachineEvents
  #isInstalling = false
  /** Batches that are only in this process's memory. */
  #unsettled: (readonly CommittedEntry[])[] = []

  constructor(
    world: World,
    disk: SimDisk,
    scheduler: Scheduler,
    inner: SimMachine,
    prng: Prng,
    events: MachineEvents,
  ) {
    this.#world = world
    this.#scheduler = scheduler
    this.#disk = disk
    this.inner = inner
    this.#prng = prng
    this.#events = events
  }

  get appliedIndex(): number {
    return this.inner.appliedIndex
  }

  get stateHash(): string {
    return this.inner.hash
  }

  get unsettledCount(): number {
    return this.#unsettled.length
  }

  get appliedTerm(): number {
    return this.inner.appliedTerm
  }

  get confState(): ConfState {
    return this.inner.confState
  }

  apply(entries: readonly CommittedEntry[]): readonly (Outcome | undefined)[] {
    this.#events.failpoint('before an apply')
    // An apply usually needs only memory until it is settled.
    if (this.#world.nowMs < this.#disk.fullUntilMs && this.#prng.chance(0.7)) {
      this.#world.count('fault: no room to apply')
      throw new FndError(this.#prng.pick(['disk-full', 'write-overload']))
    }
    if (this.#isInstalling) this.#world.fail('applies while a snapshot is being installed')
    if (this.#disk.pending !== undefined) {
      this.#world.count('branch: applied while the log was being written')
    }
    let due = this.inner.appliedIndex + 1
    for (const entry of entries) {
      if (entry.index !== due) this.#world.fail(`applies ${entry.index} where ${due} is due`)
      this.#events.onApply(entry)
      due += 1
    }
    const results = this.inner.apply(entries)
    this.#unsettled.push(entries)
    this.#events.onState(this.inner.appliedIndex, this.inner.hash)
    this.#world.note('apply', this.#disk.identity.nodeId, this.inner.appliedIndex)
    this.#events.failpoint('after an apply')
    // The results are opaque here; only the simulated clients interpret them.
    return results as readonly Outcome[]
  }

  settle(): void {
    this.#events.failpoint('before a settle')
    // The data may fit into space that the file already has.
    if (this.#world.nowMs < this.#disk.fullUntilMs && this.#prng.chance(0.5)) {
      this.#world.count('fault: no room to settle')
      throw new FndError(this.#prng.pick(['disk-full', 'write-overload']))
    }
    this.#settle()
    this.#world.count('branch: state settled')
    this.#events.failpoint('after a settle')
  }

  #settle(): void {
    this.inner.settle()
    this.#disk.batches.push(...this.#unsettled)
    this.#unsettled = []
  }

  flush(done: (error: undefined, durableIndex: number) => void): void {
    this.#events.failpoint('before a flush')
    const disk = this.#disk
    if (this.#world.nowMs < disk.fullUntilMs) {
      this.#world.count('branch: flushed what was flushed before')
      const { index } = disk.floor
      return void this.#scheduler.soon(() => done(undefined, index))
    }
    this.#settle()
    const image = this.inner.image()
    const { batches } = disk
    const count = batches.length
    this.#scheduler.after(this.#prng.exponential(flushMeanMs), () => {
      // A snapshot may have replaced all of it meanwhile.
      if (disk.batches === batches) disk.markFlushed(image, count)
      this.#world.count('branch: state flushed')
      if (this.inner.appliedIndex > image.index) {
        this.#world.count('branch: applied while the state was being flushed')
      }
      this.#events.failpoint('after a flush')
      done(undefined, image.index)
    })
  }

  install(name: string, done: (error: undefined) => void): void {
    this.#events.failpoint('before an install')
    this.#isInstalling = true
    this.#scheduler.after(this.#prng.exponential(installMeanMs), () => {
      this.#isInstalling = false
      this.#install(name)
      done(undefined)
    })
  }

  /** Installs a snapshot synchronously, as a startup does. */
  installNow(name: string): void {
    this.#events.failpoint('before an install')
    this.#install(name)
  }

  #install(name: string): void {
    const image = this.#disk.snapshots.get(name)
    if (image === undefined) this.#world.fail(`installs snapshot ${name}, which is not there`)
    // A startup repeats an install that may already have completed.
    if (image.index < this.inner.appliedIndex) {
      this.#world.fail(`goes back from ${this.inner.appliedIndex} to a snapshot at ${image.index}`)
    }
    this.inner.restore(image)
    this.#unsettled = []
    this.#disk.flushed(this.inner)
    this.#events.onState(image.index, image.hash)
    this.#world.count('branch: snapshot installed')
    this.#world.note('install', this.#disk.identity.nodeId, image.index)
    this.#events.failpoint('after an install')
  }
}
