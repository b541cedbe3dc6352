/**
 * One member of a Raft group: the loop around the pure core. Its guarantees:
 *
 * - Votes, acknowledgements and rejections are sent only after the state behind them is durable; a
 *   leader's appends may be sent earlier (thesis 10.2.1). One write at a time, one fsync each.
 * - An entry is applied in order once it is committed and durable locally; its response follows.
 * - Heartbeats wait neither for the disk nor for the state machine.
 * - Proposals that arrive during a write are batched into the next, up to a limit. There is no
 *   batching timer, so an idle member responds after one round.
 * - After a failed write the member stops and the process must exit, because a later fsync may
 *   falsely succeed. A full disk is the exception: the member then does not campaign, and gives up
 *   leadership if another voter can take it.
 *
 * It uses callbacks rather than promises, so that the simulation can run it (test/sim).
 */

import { assert, FndError } from '../base/errors.ts'
import { contained, critical, notifyAll, reportFault } from '../base/faults.ts'
import { Applier } from './applier.ts'
import { LogCache } from './cache.ts'
import { LogCompactor } from './compaction.ts'
import type { RaftCore } from './core/core.ts'
import type { ConfChange, CoreStatus, Entry, Message, NodeId, Ready } from './core/types.ts'
import { isOnlyVoter, successorOf } from './core/voters.ts'
import { LeaderWatch } from './leader-watch.ts'
import { type MemberLimits, type MemberOptions, memberLimits, newCore } from './member-options.ts'
import { Outbox } from './outbox.ts'
import type { Network } from './ports.ts'
import { type ProposalDone, Proposals, type Refusal } from './proposals.ts'
import { PendingReads, type ReadDone } from './reads.ts'
import { splitAt } from './split.ts'
import { Ticker } from './ticker.ts'
import { Writer } from './writer.ts'

/** Readys without a write that are handled in one pass. */
const readysPerPass = 16
/** A pass yields to the event loop after this long. */
const passMsMax = 5
const listening = { operation: 'reacting to a change of the Raft state' }

export class Member {
  /** While set, the log takes no new entries, so that a repair can catch up with it. */
  isPaused = false
  /** While this member leads, each read in the group gets a result of this. It must not throw. */
  readStamp: (() => number | undefined) | undefined
  readonly #options: MemberOptions
  readonly #limits: MemberLimits
  readonly #core: RaftCore
  readonly #cache: LogCache
  readonly #applier: Applier
  readonly #ticker: Ticker
  readonly #compactor: LogCompactor
  readonly #proposals: Proposals
  readonly #writer: Writer
  readonly #leadership: LeaderWatch
  readonly #reads = new PendingReads()
  #inbox: Message[] = []
  /** Exists from `start` on. */
  #outbox: Outbox | undefined
  #state: 'new' | 'open' | 'closing' | 'failed' | 'closed' = 'new'
  /** A `Ready` is outstanding: it is being written, or its entries are not applied yet. */
  #isBusy = false
  /** During a write, the last entry that was already durable and so may be applied; otherwise 0. */
  #stableIndex = 0
  /** The applied index that waiters were last notified of. */
  #notifiedIndex: number
  /** The disk is full. Cleared when a write or an apply succeeds. */
  #isDiskFull = false
  #isPassDue = false
  /** A pass runs or follows at once, so a Ready that ends need not schedule one. */
  #isInPass = false
  #onIdle: (() => void) | undefined
  readonly #listeners = new Set<() => void>()

  /** Throws `StartError` if the log and state machine are inconsistent, or a record is corrupt. */
  constructor(options: MemberOptions) {
    const { log, machine, observer, scheduler } = options
    this.#options = options
    this.#limits = { ...memberLimits, ...options.limits }
    const limits = this.#limits
    this.#notifiedIndex = machine.appliedIndex
    this.#proposals = new Proposals(observer)
    this.#leadership = new LeaderWatch(options, () => this.#outbox?.resetHeartbeatGap())
    this.#ticker = new Ticker({
      scheduler,
      observer,
      tickMs: limits.tickMs,
      isNeeded: () => !this.#isAlone(),
      onTicks: count => this.#tick(count),
    })
    this.#cache = new LogCache(log, limits.cacheBytesMax, () => {
      const { appliedIndex: index, appliedTerm: term, confState } = machine
      return index === 0 ? undefined : { index, term, confState, data: '' }
    })
    const onFail = (error: Error) => this.#fail(error)
    this.#compactor = new LogCompactor({ log, machine, scheduler, limits, onFail })
    this.#compactor.open(this.#cache)
    this.#writer = this.#newWriter()
    this.#core = newCore(options, limits, this.#cache, () => this.readStamp?.())
    this.#applier = new Applier({
      core: this.#core,
      machine,
      observer,
      scheduler,
      limits,
      onApplied: (entry, result) => this.#proposals.resolveApplied(entry.index, entry.term, result),
      expectsRoom: options.expectsRoom,
      onStall: () => {
        this.#handleDiskFull()
        // The next start replays unapplied entries from the log.
        if (this.#state === 'closing') this.#onIdle?.()
      },
      onResume: () => {
        this.#isDiskFull = false
      },
      onFail,
    })
  }

  #newWriter(): Writer {
    const { log, machine, scheduler, observer } = this.#options
    return new Writer({
      log,
      machine,
      scheduler,
      observer,
      cache: this.#cache,
      compactor: this.#compactor,
      retryMs: this.#limits.retryMs,
      onWritten: () => {
        this.#isDiskFull = this.#applier.isStalled
      },
      onDiskFull: () => {
        this.#handleDiskFull()
        this.#onIdle?.()
      },
      onDurable: (ready, late) => this.#handleDurable(ready, late),
      onFail: error => this.#fail(error),
    })
  }

  /** Starts the member. The sole voter of a group campaigns at once. */
  start(network: Network): void {
    assert(this.#state === 'new', 'a member is started once')
    const { scheduler, observer } = this.#options
    this.#outbox = new Outbox({ network, scheduler, observer }, this.#limits.holdMs)
    this.#state = 'open'
    this.#leadership.start()
    this.#notifySoftState()
    if (this.#isOnlyVoter()) this.#core.campaign()
    this.#ticker.arm()
    this.#passSoon()
  }

  /** Queues messages from the network, in order of arrival. */
  receive(messages: readonly Message[]): void {
    if (!this.#isRunning()) return
    for (const message of messages) {
      if (this.#inbox.length >= this.#limits.inboxMax) break
      this.#inbox.push(message)
    }
    this.#passSoon()
  }

  /** Calls `done` with the result once the entry is committed and applied locally. */
  propose(bytes: Uint8Array, done: ProposalDone): void {
    this.#submit(bytes, undefined, contained(listening, done))
  }

  /** Proposes a configuration change; calls `done` once it is applied locally. */
  proposeConf(change: ConfChange, done: ProposalDone): void {
    this.#submit(new Uint8Array(), change, contained(listening, done))
  }

  /** Calls `done(true)` once the local state includes every write acknowledged before this call. */
  read(done: ReadDone): void {
    if (this.#state !== 'open') return done(false)
    this.#reads.add(contained(listening, done))
    this.#passSoon()
  }

  /** Whether `read` has nothing to wait for, because this sole voter is up to date. */
  get isCurrent(): boolean {
    return this.#state === 'open' && this.#core.soleReadIndex === this.#notifiedIndex
  }

  /** Calls `done(true)` once `index` is applied locally, or `done(false)` if the member stops. */
  whenApplied(index: number, done: ReadDone): void {
    if (!this.#isRunning()) return done(false)
    this.#reads.waitFor(index, this.#options.machine.appliedIndex, contained(listening, done))
  }

  /** Sends the commit index without delay, because a read on another member waits for it. */
  sendCommitIndex(): void {
    if (this.#isRunning()) this.#outbox?.release()
  }

  /** Begins a leadership transfer. The outcome shows in `status`. */
  transfer(to: NodeId): void {
    if (!this.#isRunning()) return
    critical(() => this.#core.transferLeader(to))()
    this.#passSoon()
  }

  /** The transport lost its connection to this peer. */
  unreachable(peer: NodeId): void {
    if (this.#isRunning()) critical(() => this.#core.reportUnreachable(peer))()
  }

  status(): CoreStatus {
    return this.#core.status()
  }

  get role(): CoreStatus['role'] {
    return this.#core.role
  }

  get lead(): NodeId {
    return this.#core.lead
  }

  /** Index of the last entry that this member knows to be committed. */
  get commit(): number {
    return this.#core.commit
  }

  get appliedIndex(): number {
    return this.#options.machine.appliedIndex
  }

  /** Unlike `appliedIndex`, this moves only once a snapshot is completely installed. */
  get notifiedIndex(): number {
    return this.#notifiedIndex
  }

  /** Whether the disk is too full for the log or for the state machine. */
  get isDiskFull(): boolean {
    return this.#isDiskFull
  }

  /** Subscribes to changes of role, leader, term and applied index. Returns an unsubscriber. */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  /** Refuses further proposals and waits for pending disk writes. */
  close(done: () => void): void {
    if (this.#state === 'failed' || this.#state === 'closed') return done()
    this.#state = 'closing'
    this.#proposals.refuseWaiting('shutting-down')
    this.#onIdle = () => {
      this.#state = 'closed'
      this.#closeComponents()
      this.#proposals.rejectAppended('outcome-unknown')
      this.#reads.failAll()
      done()
    }
    // The next start replays unapplied entries from the log.
    if (this.#applier.isStalled) this.#onIdle()
    else this.#passSoon()
  }

  // Passes. A pass handles the inbox, the proposals and the core's Readys.

  #isRunning(): boolean {
    return this.#state === 'open' || this.#state === 'closing'
  }

  #submit(bytes: Uint8Array, change: ConfChange | undefined, done: ProposalDone): void {
    const refusal = this.#refusal(bytes.length)
    if (refusal === undefined) {
      this.#proposals.add({ bytes, change, done })
      this.#passSoon()
    } else if (refusal instanceof FndError) done(refusal, undefined)
    else this.#proposals.refuse(done, refusal)
  }

  #refusal(bytes: number): Refusal | FndError | undefined {
    if (this.#state === 'failed') return new FndError('store-failed')
    if (this.#state !== 'open') return 'shutting-down'
    if (this.#core.role !== 'leader') return 'no-leader'
    if (this.#isDiskFull) return 'disk-full'
    if (this.isPaused) return 'write-overload'
    if (bytes > this.#limits.entryBytesMax) return new FndError('request-too-large')
    return this.#proposals.hasCapacity(bytes, this.#limits) ? undefined : 'write-overload'
  }

  #passSoon(): void {
    if (this.#isPassDue) return
    this.#isPassDue = true
    this.#options.scheduler.soon(this.#runScheduledPass)
  }

  readonly #runScheduledPass = (): void => {
    this.#isPassDue = false
    this.#pass()
  }

  #pass(): void {
    if (!this.#isRunning()) return
    const { scheduler, log } = this.#options
    const untilMs = scheduler.monotonicMs() + passMsMax
    const inbox = this.#inbox
    if (inbox.length > 0) this.#inbox = []
    for (const message of inbox) this.#step(message)
    this.#isInPass = true
    for (let count = 0; this.#isRunning(); count++) {
      if (count === readysPerPass || (count > 0 && scheduler.monotonicMs() > untilMs)) {
        this.#passSoon()
        break
      }
      if (!this.#isBusy) this.#proposals.appendNext(this.#core, log, this.#limits)
      if (this.#reads.hasUnsent) this.#reads.markRequested(this.#core.readIndex())
      this.#route(this.#core.takeMessages())
      this.#reads.handleReadStates(this.#core.takeReads(), this.#notifiedIndex)
      if (this.#stableIndex > 0) this.#applyDuringWrite(this.#stableIndex)
      const ready = this.#isBusy ? undefined : this.#core.ready()
      if (ready === undefined) break
      this.#handle(ready)
    }
    this.#isInPass = false
    if (this.#isBusy || !this.#isRunning()) return
    if (this.#core.hasReady() || this.#proposals.waitingCount > 0) this.#passSoon()
    else this.#onIdle?.()
  }

  #step(message: Message): void {
    const { type } = message
    const isFromLeader = type === 'MsgApp' || type === 'MsgHeartbeat' || type === 'MsgSnap'
    // Proposals reach the leader as validated RPCs (cluster/forward.ts), never as `MsgProp`.
    if (type === 'MsgProp') return
    // A member that cannot write must not be elected, nor pile up responses that it cannot send.
    if ((this.#isDiskFull || this.isPaused) && (type === 'MsgTimeoutNow' || type === 'MsgApp'))
      return
    this.#core.step(message)
    if (isFromLeader && message.from === this.#core.lead) this.#leadership.recordContact()
  }

  // Handling of a Ready.

  #handle(ready: Ready): void {
    this.#isBusy = true
    if (ready.hard !== undefined) this.#writer.hardState = ready.hard
    if (ready.soft !== undefined || this.#core.term !== this.#leadership.term)
      this.#notifySoftState()
    this.#route(ready.messages)
    this.#reads.handleReadStates(ready.reads, this.appliedIndex)
    if (!ready.mustSync && ready.snapshot === undefined) {
      this.#route(ready.responses)
      this.#apply(ready.committed)
      return
    }
    const firstIndex = ready.entries[0]?.index ?? Number.POSITIVE_INFINITY
    const stableIndex = Math.min(this.#options.log.lastIndex, firstIndex - 1)
    const [early, late] = splitAt(ready.committed, stableIndex)
    this.#writer.write(ready, late)
    // The snapshot supersedes any committed entries.
    if (ready.snapshot !== undefined) return this.#applier.add(early)
    this.#stableIndex = stableIndex
    // The log starts its disk write in a later turn, and applying must not delay that.
    this.#applier.addSoon(early, this.#notifyApplied)
  }

  /** Applies entries that were committed during the current write and do not depend on it. */
  #applyDuringWrite(stableIndex: number): void {
    if (this.#applier.hasBacklog) return
    this.#applier.add(this.#core.takeCommitted(stableIndex))
    this.#notifyApplied()
  }

  /** Continues with a Ready once its write is durable. */
  #handleDurable(ready: Ready, late: readonly Entry[]): void {
    this.#stableIndex = 0
    this.#isInPass = true
    this.#route(ready.responses)
    this.#apply(late)
    // Proposals that arrived during the write go to the disk before any other work.
    this.#pass()
  }

  #apply(entries: readonly Entry[]): void {
    this.#applier.add(entries)
    this.#applier.whenDrained(this.#finishReady)
  }

  readonly #finishReady = (): void => {
    if (!this.#isRunning()) return
    this.#core.advance()
    this.#isBusy = false
    this.#notifyApplied()
    if (!this.#isInPass) this.#passSoon()
  }

  /** Notifies waiters of the applied index, also for entries whose apply was delayed. */
  readonly #notifyApplied = (): void => {
    const { appliedIndex } = this.#options.machine
    if (appliedIndex === this.#notifiedIndex) return
    this.#notifiedIndex = appliedIndex
    this.#reads.handleApplied(appliedIndex)
    for (const peer of this.#compactor.heldPeers()) {
      if (this.#core.status().progress.get(peer)?.state !== 'snapshot')
        this.#compactor.release(peer)
    }
    this.#compactor.maybeFlush()
    notifyAll(this.#listeners, listening)
    this.#ticker.arm()
  }

  #route(messages: readonly Message[]): void {
    if (messages.length === 0) return
    const outbox = this.#outbox
    assert(outbox !== undefined, 'only a started member sends')
    for (const message of outbox.send(messages)) this.#sendSnapshot(outbox.network, message)
  }

  #sendSnapshot(network: Network, message: Message): void {
    const peer = message.to
    this.#compactor.hold(peer, message.snapshot?.index ?? 0)
    const finish = critical((isOk: boolean) => {
      if (!this.#isRunning()) return
      if (!isOk) this.#compactor.release(peer)
      this.#core.reportSnapshot(peer, isOk)
      this.#passSoon()
    })
    try {
      network.sendSnapshot(message, finish)
    } catch (cause) {
      reportFault(cause, { operation: 'sending a snapshot' })
      this.#options.scheduler.soon(() => finish(false))
    }
  }

  #notifySoftState(): void {
    if (!this.#leadership.update(this.#core, this.#isOnlyVoter())) return
    notifyAll(this.#listeners, listening)
  }

  // Time.

  /** Whether this is the leader of a single-member group, which needs no heartbeats. */
  #isAlone(): boolean {
    const { learners } = this.#options.machine.confState
    return this.#core.role === 'leader' && learners.length === 0 && this.#isOnlyVoter()
  }

  #isOnlyVoter(): boolean {
    const { log, machine } = this.#options
    return isOnlyVoter(machine.confState, log.identity.nodeId)
  }

  #tick(count: number): void {
    if (!this.#isRunning()) return
    for (let each = 0; each < count; each++) {
      if (!this.#isDiskFull || this.#core.role === 'leader') this.#core.tick()
    }
    this.#route(this.#core.takeMessages())
    const isDeposed = this.#core.role !== 'leader' && this.#proposals.appendedCount > 0
    if (isDeposed && this.#leadership.deposedForMs > this.#limits.unknownAfterMs) {
      this.#proposals.rejectAppended('outcome-unknown')
    }
    this.#passSoon()
  }

  #closeComponents(): void {
    this.#ticker.stop()
    this.#writer.close()
    this.#compactor.close()
    this.#applier.close()
    this.#outbox?.close()
  }

  // Failures.

  #handleDiskFull(): void {
    if (!this.#isDiskFull) this.#options.observer.diskFull()
    this.#isDiskFull = true
    this.#proposals.refuseWaiting('disk-full')
    if (this.#core.role !== 'leader') return
    const successor = successorOf(this.#core.status())
    if (successor === undefined) return
    this.#core.transferLeader(successor)
    this.#route(this.#core.takeMessages())
  }

  #fail(error: Error): void {
    if (this.#state === 'failed' || this.#state === 'closed') return
    this.#state = 'failed'
    this.#closeComponents()
    this.#proposals.fail(new FndError('store-failed', { cause: error }))
    this.#reads.failAll()
    this.#options.onFatal(error)
  }
}
