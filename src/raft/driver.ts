/**
 * One member of a Raft group: the loop around the pure core. Its guarantees:
 *
 * - Votes, acknowledgements and rejections are sent only after the state behind them is durable; a
 *   leader's appends may be sent earlier (thesis 10.2.1). One write at a time, one fsync each.
 * - An entry is applied once it is committed and on this disk, in order, and only then answered.
 * - Heartbeats wait neither for the disk nor for the state machine.
 * - Proposals that arrive during a write are batched into the next, up to a limit. There is no
 *   batching timer, so an idle member answers after one round.
 * - After a failed write the member stops and the process must exit, because a later fsync may
 *   falsely succeed. A full disk is the exception: the member then does not campaign, and gives up
 *   leadership if another voter can take it.
 *
 * It uses callbacks rather than promises, so that the simulation can run it (test/sim).
 */
import { assert, FndError } from '../errors.ts'
import { Applier } from './applier.ts'
import { LogCache } from './cache.ts'
import type { RaftCore } from './core.ts'
import { LeaderWatch } from './leader-watch.ts'
import { type MemberLimits, type MemberOptions, memberLimits, newCore } from './member-options.ts'
import { Outbox } from './outbox.ts'
import { type ProposalDone, Proposals, type Refusal } from './proposals.ts'
import { type ReadDone, Reads } from './reads.ts'
import { splitAt } from './split.ts'
import { LogTail } from './tail.ts'
import { Ticker } from './ticker.ts'
import type { ConfChange, CoreStatus, Entry, Message, NodeId, Ready } from './types.ts'
import { isOnlyVoter, successorOf } from './voters.ts'
import { Writer } from './writer.ts'

/** Readys without a write that are handled in one turn. */
const readysPerTurn = 16
/** A turn yields to the event loop after this long. */
const turnMsMax = 5

export class Member {
  readonly #options: MemberOptions
  readonly #limits: MemberLimits
  readonly #core: RaftCore
  readonly #cache: LogCache
  readonly #applier: Applier
  readonly #outbox: Outbox
  readonly #ticker: Ticker
  readonly #tail: LogTail
  readonly #proposals: Proposals
  readonly #writer: Writer
  readonly #leadership: LeaderWatch
  readonly #reads = new Reads()
  #inbox: Message[] = []
  #state: 'new' | 'open' | 'closing' | 'failed' | 'closed' = 'new'
  /** A `Ready` is out: its write is under way, or what it commits could not be applied yet. */
  #isBusy = false
  /** During a write, the last entry that was already durable and so may be applied; otherwise 0. */
  #stableIndex = 0
  /** The applied index that waiters were last notified of. */
  #toldIndex: number
  /** The disk is full. Cleared when a write or an apply succeeds. */
  #isStarved = false
  #isTurnDue = false
  #onQuiet: (() => void) | undefined
  readonly #listeners = new Set<() => void>()

  /** Throws `StartError` when log and state machine do not fit together, or a record is damaged. */
  constructor(options: MemberOptions) {
    const { log, machine, observer, scheduler } = options
    this.#options = options
    this.#limits = { ...memberLimits, ...options.limits }
    const limits = this.#limits
    this.#toldIndex = machine.appliedIndex
    this.#proposals = new Proposals(observer)
    this.#outbox = new Outbox(options, limits.holdMs)
    this.#leadership = new LeaderWatch(options, () => this.#outbox.endBeats())
    this.#ticker = new Ticker({
      ...{ scheduler, observer, tickMs: limits.tickMs },
      isNeeded: () => !this.#isAlone(),
      onTicks: count => this.#tick(count),
    })
    this.#cache = new LogCache(log, limits.cacheBytesMax, () => {
      const { appliedIndex: index, appliedTerm: term, confState } = machine
      return index === 0 ? undefined : { index, term, confState, data: '' }
    })
    const onFail = (error: Error) => this.#fail(error)
    this.#tail = new LogTail({ log, machine, scheduler, limits, onFail })
    this.#tail.open(this.#cache)
    this.#writer = this.#newWriter()
    this.#core = newCore(options, limits, this.#cache)
    this.#applier = new Applier({
      core: this.#core,
      machine,
      observer,
      scheduler,
      limits,
      onApplied: (entry, result) => this.#proposals.applied(entry.index, entry.term, result),
      onStall: () => {
        this.#starve()
        // The next start replays unapplied entries from the log.
        if (this.#state === 'closing') this.#onQuiet?.()
      },
      onResume: () => {
        this.#isStarved = false
      },
      onFail,
    })
  }

  #newWriter(): Writer {
    return new Writer({
      ...this.#options,
      cache: this.#cache,
      tail: this.#tail,
      retryMs: this.#limits.retryMs,
      onRoom: () => {
        this.#isStarved = this.#applier.isStalled
      },
      onFull: () => {
        this.#starve()
        this.#onQuiet?.()
      },
      onDurable: (ready, late) => this.#logged(ready, late),
      onFail: error => this.#fail(error),
    })
  }

  /** Begins to take part. The only voter of its group stands for election at once. */
  start(): void {
    assert(this.#state === 'new', 'a member is started once')
    this.#state = 'open'
    this.#leadership.start()
    this.#tellSoft()
    if (this.#isOnlyVoter()) this.#core.campaign()
    this.#ticker.arm()
    this.#turnSoon()
  }

  /** Takes messages from the network, in the order of arrival. */
  receive(messages: readonly Message[]): void {
    if (!this.#isRunning()) return
    for (const message of messages) {
      if (this.#inbox.length >= this.#limits.inboxMax) break
      this.#inbox.push(message)
    }
    this.#turnSoon()
  }

  /** `done` with the result of applying it here, once it is durable on a majority. */
  propose(bytes: Uint8Array, done: ProposalDone): void {
    this.#submit(bytes, undefined, done)
  }

  /** One change of the configuration; `done` when it is applied here. */
  proposeConf(change: ConfChange, done: ProposalDone): void {
    this.#submit(new Uint8Array(), change, done)
  }

  /** `done(true)` when what is applied here includes all that was acknowledged before this call. */
  read(done: ReadDone): void {
    if (this.#state !== 'open') return done(false)
    this.#reads.add(done)
    this.#turnSoon()
  }

  /** `done(true)` once `index` is applied here, `done(false)` when that cannot come any more. */
  whenApplied(index: number, done: ReadDone): void {
    if (!this.#isRunning()) return done(false)
    this.#reads.waitFor(index, this.#options.machine.appliedIndex, done)
  }

  /** Sends the commit index without delay, because a read on another member waits for it. */
  tellCommit(): void {
    if (this.#isRunning()) this.#outbox.release()
  }

  /** Begins a leadership transfer. The outcome shows in `status`. */
  transfer(to: NodeId): void {
    if (!this.#isRunning()) return
    this.#core.transferLeader(to)
    this.#turnSoon()
  }

  /** The transport lost its connection to this peer. */
  unreachable(peer: NodeId): void {
    if (this.#isRunning()) this.#core.reportUnreachable(peer)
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

  /** There is no room on the disk, for the log or for the state. */
  get isStarved(): boolean {
    return this.#isStarved
  }

  /** Subscribes to changes of role, leader, term and applied index. Returns an unsubscriber. */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  /** Takes no more proposals, and waits for what is under way on the disk. */
  close(done: () => void): void {
    if (this.#state === 'failed' || this.#state === 'closed') return done()
    this.#state = 'closing'
    this.#proposals.refuseWaiting('shutting-down')
    this.#onQuiet = () => {
      this.#state = 'closed'
      this.#endParts()
      this.#proposals.endLogged('outcome-unknown')
      this.#reads.endAll()
      done()
    }
    // The next start replays unapplied entries from the log.
    if (this.#applier.isStalled) this.#onQuiet()
    else this.#turnSoon()
  }

  // Turns.

  #isRunning(): boolean {
    return this.#state === 'open' || this.#state === 'closing'
  }

  #submit(bytes: Uint8Array, change: ConfChange | undefined, done: ProposalDone): void {
    const refusal = this.#refusal(bytes.length)
    if (refusal === undefined) {
      this.#proposals.add({ bytes, change, done })
      this.#turnSoon()
    } else if (refusal instanceof FndError) done(refusal, undefined)
    else this.#proposals.refuse(done, refusal)
  }

  #refusal(bytes: number): Refusal | FndError | undefined {
    if (this.#state === 'failed') return new FndError('store-failed')
    if (this.#state !== 'open') return 'shutting-down'
    if (this.#core.role !== 'leader') return 'no-leader'
    if (this.#isStarved) return 'disk-full'
    if (bytes > this.#limits.entryBytesMax) return new FndError('request-too-large')
    return this.#proposals.hasRoom(bytes, this.#limits) ? undefined : 'write-overload'
  }

  #turnSoon(): void {
    if (this.#isTurnDue) return
    this.#isTurnDue = true
    this.#options.scheduler.soon(this.#dueTurn)
  }

  readonly #dueTurn = (): void => {
    this.#isTurnDue = false
    this.#turn()
  }

  #turn(): void {
    if (!this.#isRunning()) return
    const { scheduler } = this.#options
    const untilMs = scheduler.monotonicMs() + turnMsMax
    const inbox = this.#inbox
    if (inbox.length > 0) this.#inbox = []
    for (const message of inbox) this.#step(message)
    for (let count = 0; count < readysPerTurn && this.#isRunning(); count++) {
      if (count > 0 && scheduler.monotonicMs() > untilMs) break
      if (!this.#isBusy) this.#logProposals()
      if (this.#reads.hasFresh) this.#reads.asked(this.#core.readIndex())
      this.#route(this.#core.takeMessages())
      if (this.#stableIndex > 0) this.#applyMeanwhile(this.#stableIndex)
      const ready = this.#isBusy ? undefined : this.#core.ready()
      if (ready === undefined) break
      this.#handle(ready)
    }
    if (this.#isBusy || !this.#isRunning()) return
    if (this.#core.hasReady()) this.#turnSoon()
    else this.#onQuiet?.()
  }

  #step(message: Message): void {
    const { type } = message
    const isOfLeader = type === 'MsgApp' || type === 'MsgHeartbeat' || type === 'MsgSnap'
    // Changes reach a leader as calls, which it checks (cluster/forward.ts), and never this way.
    if (type === 'MsgProp') return
    // A member that cannot write must not be elected, nor pile up answers that it cannot send.
    if (this.#isStarved && (type === 'MsgTimeoutNow' || type === 'MsgApp')) return
    this.#core.step(message)
    if (isOfLeader && message.from === this.#core.lead) this.#leadership.heard()
  }

  #logProposals(): void {
    if (this.#proposals.waitingCount === 0) return
    if (this.#core.role !== 'leader') return this.#proposals.refuseWaiting('no-leader')
    // Checked before logging, since a logged proposal cannot be taken back.
    if (!this.#options.log.hasRoom()) return this.#proposals.refuseWaiting('disk-full')
    const taken = this.#proposals.take(this.#limits.batchMax, this.#limits.batchBytesMax)
    const change = taken[0]?.change
    const proposed =
      change === undefined
        ? this.#core.propose(taken.map(({ bytes }) => bytes))
        : this.#core.proposeConf('conf-v2', change)
    if (!proposed.ok) return this.#proposals.refuseTaken(taken, proposed.reason)
    assert(proposed.index > 0, 'a leader logs what it is asked to')
    this.#proposals.logged(taken, proposed.index, proposed.term)
  }

  // Handling of a Ready.

  #handle(ready: Ready): void {
    this.#isBusy = true
    if (ready.hard !== undefined) this.#writer.hardState = ready.hard
    if (ready.soft !== undefined || this.#core.term !== this.#leadership.term) this.#tellSoft()
    this.#route(ready.messages)
    const { appliedIndex } = this.#options.machine
    for (const { read, index } of ready.reads) this.#reads.answered(read, index, appliedIndex)
    if (!ready.mustSync && ready.snapshot === undefined) {
      this.#route(ready.answers)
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
    // The log gives the write to the disk in a later turn, which must not wait for this.
    this.#applier.addSoon(early, this.#tellApplied)
  }

  /** Applies entries that were committed during the current write and do not depend on it. */
  #applyMeanwhile(stableIndex: number): void {
    if (this.#applier.isHeldUp) return
    this.#applier.add(this.#core.takeCommitted(stableIndex))
    this.#tellApplied()
  }

  /** Continues with a Ready once its write is durable. */
  #logged(ready: Ready, late: readonly Entry[]): void {
    this.#stableIndex = 0
    this.#route(ready.answers)
    this.#apply(late)
    // Proposals that arrived during the write go to the disk before any other work.
    this.#turn()
  }

  #apply(entries: readonly Entry[]): void {
    this.#applier.add(entries)
    this.#applier.whenDrained(this.#drained)
  }

  readonly #drained = (): void => {
    if (!this.#isRunning()) return
    this.#core.advance()
    this.#isBusy = false
    this.#tellApplied()
    this.#turnSoon()
  }

  /** Notifies waiters of the applied index, also for entries whose apply was delayed. */
  readonly #tellApplied = (): void => {
    const { appliedIndex } = this.#options.machine
    if (appliedIndex === this.#toldIndex) return
    this.#toldIndex = appliedIndex
    this.#reads.applied(appliedIndex)
    for (const peer of this.#tail.heldPeers()) {
      if (this.#core.status().progress.get(peer)?.state !== 'snapshot') this.#tail.release(peer)
    }
    this.#tail.maybeFlush()
    for (const listener of this.#listeners) listener()
    this.#ticker.arm()
  }

  #route(messages: readonly Message[]): void {
    if (messages.length === 0) return
    for (const message of this.#outbox.send(messages)) this.#sendSnapshot(message)
  }

  #sendSnapshot(message: Message): void {
    const peer = message.to
    this.#tail.hold(peer, message.snapshot?.index ?? 0)
    this.#options.network.sendSnapshot(message, isOk => {
      if (!this.#isRunning()) return
      if (!isOk) this.#tail.release(peer)
      this.#core.reportSnapshot(peer, isOk)
      this.#turnSoon()
    })
  }

  #tellSoft(): void {
    if (!this.#leadership.note(this.#core, this.#isOnlyVoter())) return
    for (const listener of this.#listeners) listener()
  }

  // Time.

  /** The only voter of its group: its heartbeats would go to nobody. */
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
      if (!this.#isStarved || this.#core.role === 'leader') this.#core.tick()
    }
    this.#route(this.#core.takeMessages())
    const isDeposed = this.#core.role !== 'leader' && this.#proposals.loggedCount > 0
    if (isDeposed && this.#leadership.deposedForMs > this.#limits.unknownAfterMs) {
      this.#proposals.endLogged('outcome-unknown')
    }
    this.#turnSoon()
  }

  #endParts(): void {
    this.#ticker.stop()
    this.#writer.close()
    this.#tail.close()
    this.#applier.close()
    this.#outbox.close()
  }

  // Faults.

  #starve(): void {
    if (!this.#isStarved) this.#options.observer.diskFull()
    this.#isStarved = true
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
    this.#endParts()
    this.#proposals.fail(new FndError('store-failed', { cause: error }))
    this.#reads.endAll()
    this.#options.onFatal(error)
  }
}
