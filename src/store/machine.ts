/**
 * The log's two state machines: the state on SQLite, and the queue. Each tracks its applied index
 * and skips older entries, so that one may lag on disk. A start replays the queue up to the state's
 * index (`catchUp`), and from then on it is never behind.
 */
import { createHash } from 'node:crypto'
import { StartError } from '../errors.ts'
import type { CommittedEntry, LogStore, StateMachine } from '../raft/ports.ts'
import type { ConfState } from '../raft/types.ts'
import type { QueueResult } from './queue/commands.ts'
import type { QueueDb } from './queue/db.ts'
import type { Outcome } from './state/applied.ts'

/** The state, as `StateDb`: it leads, since it knows the configuration. */
export interface LeadingMachine extends StateMachine {
  readonly stateHash: string
  apply(entries: readonly CommittedEntry[]): readonly (Outcome | undefined)[]
}

/** The queue, as `QueueDb`. */
export type FollowingMachine = Pick<
  QueueDb,
  'appliedIndex' | 'hash' | 'mustHaveRoom' | 'apply' | 'flush'
>

/** Like `StateMachine.install`, for the queue's part of a snapshot. */
export type Install = (data: string, done: (error: Error | undefined) => void) => void

const readBytesMax = 1024 * 1024

export class Machines implements StateMachine {
  readonly #state: LeadingMachine
  readonly #queue: FollowingMachine
  readonly #installQueue: Install

  constructor(state: LeadingMachine, queue: FollowingMachine, installQueue: Install) {
    this.#state = state
    this.#queue = queue
    this.#installQueue = installQueue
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

  /** Hash over everything applied to both; equal on all nodes at the same index. */
  get hash(): string {
    const { stateHash } = this.#state
    const { hash } = this.#queue
    if (hash === '') return stateHash
    return createHash('sha256').update(stateHash).update(hash).digest('hex')
  }

  apply(entries: readonly CommittedEntry[]): readonly (Outcome | QueueResult | undefined)[] {
    // Checked first, since entries that the state has applied are not offered again.
    this.#queue.mustHaveRoom()
    const outcomes = this.#state.apply(entries)
    const results = this.#queue.apply(entries)
    return outcomes.map((outcome, at) => outcome ?? results[at])
  }

  /** Only the state is settled: after a crash the queue is replayed from the log. */
  settle(): void {
    this.#state.settle()
  }

  flush(done: (error: Error | undefined, durableIndex: number) => void): void {
    this.#state.flush((stateError, stateIndex) => {
      if (stateError !== undefined) return done(stateError, stateIndex)
      this.#queue.flush((error, index) => done(error, Math.min(stateIndex, index)))
    })
  }

  /** The state is installed last, so that its index shows whether both are done. */
  install(data: string, done: (error: Error | undefined) => void): void {
    this.#installQueue(data, error => {
      if (error === undefined) this.#state.install(data, done)
      else done(error)
    })
  }
}

/**
 * Applies to the queue what the state has already, which therefore was committed. That is no more
 * than a queue holds in memory. Throws `StartError` when the log does not reach back far enough.
 */
export function catchUp(
  log: Pick<LogStore, 'firstIndex' | 'read'>,
  queue: Pick<FollowingMachine, 'appliedIndex' | 'apply'>,
  toIndex: number,
): void {
  while (queue.appliedIndex < toIndex) {
    const index = queue.appliedIndex + 1
    if (index < log.firstIndex) {
      throw new StartError(
        `The queue is at entry ${index - 1}, but the log begins at ${log.firstIndex}: the ` +
          'entries between are gone. Restore the data directory from a backup.',
      )
    }
    queue.apply(log.read(index, readBytesMax).filter(entry => entry.index <= toIndex))
  }
}
