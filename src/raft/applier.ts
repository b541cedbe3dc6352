import { assert } from '../base/errors.ts'
import { decodeConfChange } from './core/confchange.ts'
import type { RaftCore } from './core/core.ts'
import type { Entry } from './core/types.ts'
import type { MemberLimits } from './member-options.ts'
import type { DriverObserver } from './observer.ts'
import type { CommittedEntry, Scheduler, StateMachine } from './ports.ts'

export interface ApplierOptions {
  readonly core: RaftCore
  readonly machine: StateMachine
  readonly observer: DriverObserver
  readonly scheduler: Scheduler
  readonly limits: MemberLimits
  readonly onApplied: (entry: Entry, result: unknown) => void
  /** The state machine cannot apply or settle right now; the operation will be retried. */
  readonly onStall: (code: 'disk-full' | 'write-overload') => void
  /** The state machine works again after a stall. */
  readonly onResume: () => void
  /** Whether a full disk is about to get space. */
  readonly expectsRoom?: (() => boolean) | undefined
  /** The state machine failed permanently. */
  readonly onFail: (error: Error) => void
}

/** Retry delay while another writer holds the state machine's lock. */
const lockRetryMs = 2
/** How long entries wait for disk space that is about to be released. */
const roomWaitMs = 5000
/** While further entries keep arriving, settling waits for up to this many times `settleMs`. */
const settleWaitsMax = 25

/**
 * Hands committed entries to the state machine, in order. On a full disk it retries until they are
 * applied, since committed entries cannot be undone.
 *
 * The state machine's transaction is committed ("settled") a little later, for many batches at
 * once. Configuration changes are settled immediately, so that a restart sees the latest one.
 */
export class Applier {
  readonly #options: ApplierOptions
  #queue: CommittedEntry[] = []
  #unsettledCount = 0
  #unsettledBytes = 0
  #isSettlingDue = false
  #cancelSettle: (() => void) | undefined
  #isStalled = false
  #isRetryScheduled = false
  /** When the current run of failed attempts began. */
  #failingSinceMs: number | undefined
  #onDrained: (() => void) | undefined
  #isClosed = false

  constructor(options: ApplierOptions) {
    this.#options = options
  }

  get isStalled(): boolean {
    return this.#isStalled
  }

  /** Whether earlier entries are still waiting to be applied. */
  get hasBacklog(): boolean {
    return this.#queue.length > 0
  }

  /** Also applies configuration changes to the core; the state machine stores the result. */
  add(entries: readonly Entry[]): void {
    this.#enqueue(entries)
    if (!this.#isRetryScheduled && entries.length > 0) this.#run()
  }

  /** Applies the entries in a later turn, or with the next `add`; then calls `done`. */
  addSoon(entries: readonly Entry[], done: () => void): void {
    if (entries.length === 0) return
    this.#enqueue(entries)
    this.#runSoon(done)
  }

  #runSoon(done: () => void): void {
    this.#options.scheduler.soon(() => {
      if (this.#isClosed) return
      if (!this.#isRetryScheduled && this.#queue.length > 0) this.#run()
      done()
    })
  }

  #enqueue(entries: readonly Entry[]): void {
    for (const entry of entries) {
      this.#queue.push(
        entry.kind === 'normal'
          ? entry
          : { ...entry, confState: this.#options.core.applyConf(decodeConfChange(entry.bytes)) },
      )
    }
  }

  /** Calls `run` once no entries are waiting, which may be immediately. */
  whenDrained(run: () => void): void {
    assert(this.#onDrained === undefined, 'only one Ready is applied at a time')
    if (this.#queue.length === 0) run()
    else this.#onDrained = run
  }

  /** Stops applying and settling. */
  close(): void {
    this.#isClosed = true
    this.#cancelSettle?.()
  }

  #run(): void {
    if (this.#isClosed) return
    const { machine, observer, scheduler, onResume } = this.#options
    const entries = this.#queue
    const startedMs = scheduler.monotonicMs()
    let results: readonly unknown[]
    try {
      if (this.#isSettlingDue) this.#settle()
      results = entries.length === 0 ? [] : machine.apply(entries)
    } catch (error) {
      return this.#handleFailure(error as Error & { code?: unknown }, startedMs)
    }
    assert(results.length === entries.length, 'one result for each entry')
    this.#failingSinceMs = undefined
    this.#queue = []
    if (this.#isStalled) {
      this.#isStalled = false
      onResume()
    }
    if (entries.length === 0) return
    observer.applied(entries.length, scheduler.monotonicMs() - startedMs)
    this.#notifyApplied(entries, results)
    this.#settleLater(entries)
    const onDrained = this.#onDrained
    this.#onDrained = undefined
    onDrained?.()
  }

  #notifyApplied(entries: readonly CommittedEntry[], results: readonly unknown[]): void {
    const { onApplied } = this.#options
    let at = 0
    for (const entry of entries) onApplied(entry, results[at++])
  }

  #settleLater(entries: readonly CommittedEntry[]): void {
    const { scheduler, limits } = this.#options
    let isConf = false
    for (const { bytes, kind } of entries) {
      this.#unsettledBytes += bytes.length
      isConf ||= kind !== 'normal'
    }
    this.#unsettledCount += entries.length
    const isOverLimit =
      this.#unsettledCount >= limits.settleMax || this.#unsettledBytes >= limits.settleBytes
    if (isConf || isOverLimit) {
      this.#isSettlingDue = true
      // Ordinary entries are settled in a later turn, after their responses were sent.
      if (isConf) this.#run()
      else scheduler.soon(this.#settleNow)
    } else this.#cancelSettle ??= this.#settleWhenQuiet()
  }

  /** A commit costs as much as dozens of entries, so a busy member makes few. */
  #settleWhenQuiet(waits = 1): () => void {
    const { scheduler, limits } = this.#options
    const countBefore = this.#unsettledCount
    return scheduler.after(limits.settleMs, () => {
      if (this.#unsettledCount === countBefore || waits === settleWaitsMax) this.#settleNow()
      else this.#cancelSettle = this.#settleWhenQuiet(waits + 1)
    })
  }

  readonly #settleNow = (): void => {
    if (this.#unsettledCount === 0) return
    this.#isSettlingDue = true
    if (!this.#isRetryScheduled) this.#run()
  }

  #settle(): void {
    this.#options.machine.settle()
    this.#isSettlingDue = false
    this.#unsettledCount = 0
    this.#unsettledBytes = 0
    this.#cancelSettle?.()
    this.#cancelSettle = undefined
  }

  /** Another writer usually finishes within milliseconds; only a lasting lock is reported. */
  #handleFailure(error: Error & { code?: unknown }, nowMs: number): void {
    const { scheduler, onStall, onFail, limits, expectsRoom } = this.#options
    const { code } = error
    if (code !== 'disk-full' && code !== 'write-overload') return onFail(error)
    this.#failingSinceMs ??= nowMs
    const failingMs = nowMs - this.#failingSinceMs
    const isBrief =
      code === 'write-overload'
        ? failingMs < limits.retryMs
        : failingMs < roomWaitMs && expectsRoom?.()
    this.#isRetryScheduled = true
    scheduler.after(isBrief ? lockRetryMs : limits.retryMs, () => {
      this.#isRetryScheduled = false
      this.#run()
    })
    if (isBrief) return
    this.#isStalled = true
    onStall(code)
  }
}
