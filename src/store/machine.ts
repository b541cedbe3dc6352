/**
 * The log's state machines: the state on SQLite, the queue, and the Redis rows. Each tracks its
 * applied index and skips older entries, so that one may lag on disk. A start replays the others up
 * to the state's index (`catchUp`), and from then on they are never behind.
 */

import { createHash } from 'node:crypto'
import { StartError } from '../base/errors.ts'
import { contain, notifyAll } from '../base/faults.ts'
import type { ConfState } from '../raft/core/types.ts'
import type { CommittedEntry, LogStore, StateMachine } from '../raft/ports.ts'
import type { FlushCallback } from './disk/write-back.ts'
import { rejected } from './rejection.ts'
import type { Outcome } from './state/applied.ts'

/** Like `StateMachine.install`. `isForced` also replaces a machine that is not behind. */
type Install = (data: string, done: (error: Error | undefined) => void, isForced?: boolean) => void

/** The state, as `StateDb`. It is the primary because it stores the Raft configuration. */
export interface PrimaryMachine extends StateMachine {
  readonly stateHash: string
  install: Install
  apply(entries: readonly CommittedEntry[]): readonly (Outcome | undefined)[]
}

/** `QueueDb` or `RedisDb`. */
export interface SecondaryMachine extends Pick<StateMachine, 'appliedIndex' | 'apply' | 'flush'> {
  /** `''` if it was never used. */
  readonly hash: string
  /** Throws what `StateMachine.apply` may throw. If it returns, `apply` accepts the entries. */
  checkCapacity(entries: readonly CommittedEntry[]): void
}

export interface Secondary {
  readonly db: SecondaryMachine
  /** Installs the machine's section of a snapshot. */
  readonly install: Install
}

const listening = { operation: 'reacting to a change' }
const readBytesMax = 1024 * 1024

export class Machines implements StateMachine {
  readonly #state: PrimaryMachine
  readonly #others: readonly Secondary[]
  readonly #onRejected: (() => void)[] = []
  /** Set during `apply`. */
  #deferred: (() => void)[] | undefined

  constructor(state: PrimaryMachine, others: readonly Secondary[]) {
    this.#state = state
    this.#others = others
  }

  get appliedIndex(): number {
    return this.#state.appliedIndex
  }

  get appliedTerm(): number {
    return this.#state.appliedTerm
  }

  get confState(): ConfState {
    return this.#state.confState
  }

  /** Hash over everything applied; equal on all nodes at the same index. */
  get hash(): string {
    const { stateHash } = this.#state
    const hashes = this.#others.map(({ db }) => db.hash).join('')
    if (hashes === '') return stateHash
    return createHash('sha256').update(stateHash).update(hashes).digest('hex')
  }

  apply(entries: readonly CommittedEntry[]): readonly unknown[] {
    // Checked first, since entries that the state has applied are not offered again.
    for (const { db } of this.#others) db.checkCapacity(entries)
    const deferred: (() => void)[] = []
    this.#deferred = deferred
    let results: unknown[]
    try {
      results = [...this.#state.apply(entries)]
      for (const { db } of this.#others) {
        const own = db.apply(entries)
        for (let at = 0; at < own.length; at++) {
          if (own[at] !== undefined) results[at] = own[at]
        }
      }
    } finally {
      this.#deferred = undefined
    }
    notifyAll(deferred, listening)
    if (results.includes(rejected)) notifyAll(this.#onRejected, listening)
    return results
  }

  /**
   * Runs a listener once all machines have applied the current batch, and before any proposer
   * hears of it. Its errors are reported, and do not count as errors of the entry.
   */
  readonly afterApply = (run: () => void): void => {
    if (this.#deferred === undefined) contain(listening, run)
    else this.#deferred.push(run)
  }

  /** Subscribes to entries that threw, after which members may differ if only some threw. */
  onRejected(listener: () => void): void {
    this.#onRejected.push(listener)
  }

  /** Only the state is settled: after a crash the others are replayed from the log. */
  settle(): void {
    this.#state.settle()
  }

  flush(done: FlushCallback, neededIndex?: number): void {
    const next = (at: number, error: Error | undefined, durableIndex: number): void => {
      const other = this.#others[at]
      if (error !== undefined || other === undefined) return done(error, durableIndex)
      other.db.flush(
        (cause, index) => next(at + 1, cause, Math.min(durableIndex, index)),
        neededIndex,
      )
    }
    this.#state.flush((error, index) => next(0, error, index))
  }

  /** The state is installed last, so that its index shows whether all are done. */
  install(data: string, done: (error: Error | undefined) => void, isForced = false): void {
    const next = (at: number): void => {
      const other = this.#others[at]
      if (other === undefined) return this.#state.install(data, done, isForced)
      other.install(data, error => (error === undefined ? next(at + 1) : done(error)), isForced)
    }
    next(0)
  }
}

/**
 * Replays into a machine the committed entries that the state has already applied, which is at most
 * what the machine holds in memory. Throws `StartError` if the log does not reach back far enough.
 */
export function catchUp(
  log: Pick<LogStore, 'firstIndex' | 'read'>,
  machine: Pick<SecondaryMachine, 'appliedIndex' | 'apply'>,
  toIndex: number,
  name = 'queue',
): void {
  while (machine.appliedIndex < toIndex) {
    const index = machine.appliedIndex + 1
    if (index < log.firstIndex) {
      throw new StartError(
        `The ${name} is at entry ${index - 1}, but the log begins at ${log.firstIndex}: the ` +
          'entries in between are missing. Restore the data directory from a backup.',
      )
    }
    machine.apply(log.read(index, readBytesMax).filter(entry => entry.index <= toIndex))
  }
}
