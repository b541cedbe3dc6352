/**
 * The state machines as the Raft member sees them. It starts a scrub at the entries that ask for
 * one, and lets a repair replace the files between two entries.
 */
import { FndError } from '../../base/errors.ts'
import type { ConfState } from '../../raft/core/types.ts'
import type { CommittedEntry, StateMachine } from '../../raft/ports.ts'
import type { FlushCallback } from '../disk/write-back.ts'
import type { Machines } from '../machine.ts'
import { snapshotNameFrom } from '../snapshot/file.ts'
import { checkCommand } from '../state/kinds/comparison.ts'
import type { Scrubber } from './scrub.ts'

type Done = (error: Error | undefined) => void

const checkBytes = Buffer.from(JSON.stringify(checkCommand))

export class CheckedMachine implements StateMachine {
  /** Called when the last applied entry is one that asks for a comparison. */
  onCheck: (() => void) | undefined
  /** Called when a snapshot has replaced damaged rows. */
  onReplaced: (() => void) | undefined
  readonly #machines: Machines
  readonly #scrubber: Scrubber
  /** The results of the first entries of a batch whose later ones must be retried. */
  #results: readonly unknown[] = []
  #installing: Promise<void> | undefined

  constructor(machines: Machines, scrubber: Scrubber) {
    this.#machines = machines
    this.#scrubber = scrubber
  }

  get appliedIndex(): number {
    return this.#machines.appliedIndex
  }

  get appliedTerm(): number {
    return this.#machines.appliedTerm
  }

  get confState(): ConfState {
    return this.#machines.confState
  }

  get isDamaged(): boolean {
    return this.#scrubber.damage.length > 0
  }

  get isInstalling(): boolean {
    return this.#installing !== undefined
  }

  apply(entries: readonly CommittedEntry[]): readonly unknown[] {
    if (this.isInstalling) throw new FndError('write-overload')
    const end = entries.findLastIndex(isCheck) + 1
    if (end > this.#results.length) {
      const head = entries.slice(this.#results.length, end)
      this.#results = [...this.#results, ...this.#machines.apply(head)]
      this.onCheck?.()
    }
    if (this.#results.length === 0) return this.#machines.apply(entries)
    const tail = entries.slice(this.#results.length)
    const results = [...this.#results, ...(tail.length > 0 ? this.#machines.apply(tail) : [])]
    this.#results = []
    return results
  }

  settle(): void {
    this.#machines.settle()
  }

  flush(done: FlushCallback, neededIndex?: number): void {
    this.#machines.flush(done, neededIndex)
  }

  install(data: string, done: Done): void {
    if (this.#installing !== undefined)
      return void this.#installing.then(() => this.install(data, done))
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#installing = promise
    this.#scrubber.suspend()
    // A damaged machine is replaced even if it is not behind the snapshot.
    const isForced = this.isDamaged
    const finish: Done = error => {
      this.#installing = undefined
      resolve()
      this.#scrubber.resume()
      if (error === undefined && isForced) {
        this.#scrubber.reset()
        this.onReplaced?.()
      }
      done(error)
    }
    this.#machines.install(data, finish, isForced)
  }

  /**
   * Installs a snapshot of the applied index, for which the log need not change: after a crash
   * each file is the old or the new one, and both fit the log. Returns false for any other index.
   */
  replace(data: string, done: Done): boolean {
    if (this.isInstalling || snapshotNameFrom(data).index !== this.appliedIndex) return false
    this.install(data, done)
    return true
  }
}

function isCheck({ kind, bytes }: CommittedEntry): boolean {
  const isCandidate = bytes.length === checkBytes.length + 1 && kind === 'normal'
  return isCandidate && (bytes[0] ?? 0) < 128 && checkBytes.equals(bytes.subarray(1))
}
