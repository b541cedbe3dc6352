/**
 * One run of the leader's executor, as the event loop sees it: feeds it the nodes' streams,
 * proposes its entries, and holds back each answer until what it depends on is committed.
 */
import type { Member } from '../../raft/driver.ts'
import type { Scheduler } from '../../raft/ports.ts'
import type { Bytes } from '../../store/redis/codec.ts'
import { field, Reader, toBuffer, uint } from '../../store/redis/codec.ts'
import type { RedisDb } from '../../store/redis/db.ts'
import { type BatchName, noBatch, type Parcel } from '../../store/redis/entry.ts'
import type { WorkLimits } from '../data/work.ts'
import type { ExecutionLimits, OnFault } from '../types.ts'
import { EpochClock } from './clock.ts'
import { InlinePasses } from './inline-passes.ts'
import type { LongInput, LongResult } from './long/run.ts'
import { type Channel, encodeOperation, type Publication, type StreamHello } from './messages.ts'
import type { EpochStart, InlineChanges, PassInput, PassOutput, StreamMessage } from './passes.ts'
import type { Apps } from './rows/spaces.ts'

export interface ExecutorThread {
  /** Runs one pass, whose output arrives in a later turn of the event loop. */
  post(input: PassInput): void
  /** Takes effect before the next pass. It is called only between passes. */
  adopt(changes: InlineChanges): void
  /** Runs a long request beside the passes. */
  runLong(input: LongInput): void
  /** Returns the batch that was running. */
  stop(): BatchName
}

export interface ThreadEvents {
  output(output: PassOutput): void
  longResult(result: LongResult): void
  died(reason: string): void
}

export interface EpochDeps {
  readonly member: Pick<Member, 'propose' | 'read'>
  readonly db: RedisDb
  readonly scheduler: Scheduler
  readonly wallMs: () => number
  readonly limits: ExecutionLimits
  /** See `EpochStart`. */
  readonly passBytes: number
  readonly trialWork: WorkLimits
  readonly apps: () => Apps
  readonly spareBytes: () => number
  readonly isUpgradePending?: () => boolean
  readonly publish: (appId: string, publication: Publication) => void
  readonly startThread: (start: EpochStart, events: ThreadEvents) => ExecutorThread
  readonly onFault: OnFault
}

/** A pass that takes this long has escaped the limits of commands. */
const stuckMs = 30_000
/** The event loop copies messages to the thread in parts of about this size. */
const inputBytesMax = 2 * 2 ** 20
/**
 * The next pass waits this long for the last entry to commit, because fewer and larger entries cost
 * less. Where commits take longer, passes overlap with them.
 */
const overlapAfterMs = 2
/** A pass with this much input is worth an entry, and runs while the one before is written. */
const overlapBytes = 2048
/** Entries that may await their commit, and likewise reads their confirmation. */
const inFlightMax = 32
/** The executor gets the effects of inline passes at this size, or before its next pass. */
const adoptAtBytes = 32 * 1024

export class Epoch {
  readonly number: number
  readonly #deps: EpochDeps
  readonly #onEnd: (failed: BatchName) => void
  readonly #thread: ExecutorThread
  /** This clock starts before the executor thread's clock, so it never shows an earlier time. */
  readonly #clock: EpochClock
  readonly #channels = new Map<number, Channel>()
  readonly #fenced = new Set<number>()
  readonly #unconfirmed: PassOutput[] = []
  /** Confirmed answers that wait for an entry. */
  readonly #held: PassOutput[] = []
  readonly #messages: StreamMessage[] = []
  #messageBytes = 0
  readonly #inline: InlinePasses
  #longResults: LongResult[] | undefined
  #hasNewApps = true
  /** The executor has work of its own, so it needs a pass even without messages. */
  #isDue = true
  /** See `PassOutput.isIdle`. */
  #isIdle = false
  #isBusy = false
  #confirmingCount = 0
  #isOver = false
  /** The entries that are proposed and not yet applied. */
  #committingCount = 0
  #committingBytes = 0
  /** The next pass waits until then for the last entry. */
  #pausedUntilMs = 0
  #cancelPause: (() => void) | undefined
  /** Wakes the idle thread, or gives up on the busy one. */
  #cancelTimer: (() => void) | undefined

  /** Must be created while the epoch has only its `begin` entry. `appsChanged` starts it. */
  constructor(deps: EpochDeps, onEnd: (failed: BatchName) => void) {
    const { db, limits, passBytes, trialWork } = deps
    const { epoch, nowMs } = db.position
    this.number = epoch
    this.#deps = deps
    this.#onEnd = onEnd
    this.#inline = new InlinePasses(deps)
    this.#clock = new EpochClock(nowMs, deps.scheduler.monotonicMs())
    this.#thread = deps.startThread(
      { epoch, nowMs, effects: db.unwrittenEffects(), limits, passBytes, trialWork },
      {
        output: output => this.#contain(() => this.#handleOutput(output)),
        longResult: result => {
          this.#longResults = [...(this.#longResults ?? []), result]
          this.#wake()
        },
        died: reason => this.#handleDeath(reason),
      },
    )
  }

  /** At least the time that a command would see now, and that any answered command has seen. */
  get nowMs(): number {
    return this.#clock.advance(this.#deps.wallMs(), this.#deps.scheduler.monotonicMs())
  }

  appsChanged(): void {
    this.#hasNewApps = true
    this.#wake()
  }

  /** Returns the receiver of the stream's messages, or undefined if it is refused. */
  open({ epoch, stream, isFence }: StreamHello, back: Channel): Channel | undefined {
    if (epoch !== this.number || (this.#fenced.has(stream) && !isFence)) return undefined
    const old = this.#channels.get(stream)
    this.#channels.set(stream, back)
    old?.close()
    if (isFence) {
      this.#fenced.add(stream)
      this.#enqueue(stream, encodeOperation({ type: 'fence' }))
    }
    const isCurrent = () => this.#channels.get(stream) === back
    return {
      send: message => {
        if (!isCurrent()) return
        if (message === '') back.send('')
        else this.#enqueue(stream, message)
      },
      close: () => {
        if (!isCurrent()) return
        this.#channels.delete(stream)
        this.#enqueue(stream, encodeOperation({ type: 'end' }))
      },
    }
  }

  /** Drops the uncommitted rows, the waiters and the watches. Idempotent. */
  end(isThreadDead = false): void {
    if (this.#isOver) return
    this.#isOver = true
    this.#cancelTimer?.()
    this.#cancelPause?.()
    let running = noBatch
    try {
      running = this.#thread.stop()
      const channels = [...this.#channels.values()]
      this.#channels.clear()
      for (const channel of channels) channel.close()
    } catch (cause) {
      this.#deps.onFault(cause, 'Redis replication')
    }
    this.#onEnd(isThreadDead ? running : noBatch)
  }

  #enqueue(stream: number, operations: Bytes): void {
    this.#messages.push({ stream, operations })
    this.#messageBytes += operations.length
    this.#pumpSafely()
  }

  /** After a bug the epoch ends. To clients that is a pause, like a change of leader. */
  #contain(run: () => void): void {
    try {
      run()
    } catch (cause) {
      this.#deps.onFault(cause, 'Redis replication')
      this.end()
    }
  }

  readonly #wake = (): void => {
    this.#isDue = true
    this.#pumpSafely()
  }

  readonly #pumpSafely = (): void => this.#contain(() => this.#pump())

  get #hasWork(): boolean {
    return this.#isDue || this.#messages.length > 0
  }

  /** One pass runs at a time, so that what arrives meanwhile shares the next. */
  #pump(): void {
    if (!this.#hasWork || this.#isBusy || this.#isOver) return
    if (this.#committingCount === 0) {
      if (!this.#runInline()) this.#postPass()
      return
    }
    const { scheduler, passBytes } = this.#deps
    // Every app's next answer waits for these entries, so one app must not pile them up.
    if (this.#committingBytes >= passBytes || this.#committingCount >= inFlightMax) return
    const pauseMs = this.#pausedUntilMs - scheduler.monotonicMs()
    const mayOverlap = this.#committingCount === 1 && this.#messageBytes >= overlapBytes
    if (pauseMs <= 0 || mayOverlap) this.#postPass()
    else this.#cancelPause ??= scheduler.after(Math.ceil(pauseMs), this.#handlePauseOver)
  }

  readonly #handlePauseOver = (): void => {
    this.#endPause()
    this.#pumpSafely()
  }

  #endPause(): void {
    this.#cancelPause?.()
    this.#cancelPause = undefined
    this.#pausedUntilMs = 0
  }

  /** Returns false if the pass needs the executor. All entries must be applied. */
  #runInline(): boolean {
    const { db, spareBytes } = this.#deps
    if (this.#isDue || !this.#isIdle || spareBytes() < 0) return false
    if (!db.isAttached || db.position.epoch !== this.number) return false
    const entry = this.#inline.run(this.#messages, this.nowMs)
    if (entry === undefined) return false
    this.#messages.length = 0
    this.#messageBytes = 0
    if (this.#inline.bytes >= adoptAtBytes) this.#handOverInlineChanges()
    this.#propose(entry, [])
    return true
  }

  #handOverInlineChanges(): void {
    const changes = this.#inline.takeChanges()
    if (changes !== undefined) this.#thread.adopt(changes)
  }

  #postPass(): void {
    this.#endPause()
    this.#handOverInlineChanges()
    const { db, apps, spareBytes } = this.#deps
    const durable = db.durablePosition
    let messages = ''
    let count = 0
    for (const { stream, operations } of this.#messages) {
      messages += uint(stream) + field(operations)
      this.#messageBytes -= operations.length
      count += 1
      if (messages.length >= inputBytesMax) break
    }
    this.#messages.splice(0, count)
    this.#isBusy = true
    this.#isDue = this.#messages.length > 0
    this.#setTimer(stuckMs, this.#handleStuck)
    this.#thread.post({
      messages,
      isPartial: this.#isDue,
      apps: this.#hasNewApps ? apps() : undefined,
      durableSequence: durable.epoch === this.number ? durable.sequence : -1,
      spareBytes: spareBytes(),
      isWriteBehind: db.isWriteBehind,
      isUpgradePending: this.#deps.isUpgradePending?.(),
      longResults: this.#longResults,
    })
    this.#longResults = undefined
    this.#hasNewApps = false
  }

  #setTimer(delayMs: number, run: () => void): void {
    this.#cancelTimer?.()
    this.#cancelTimer = this.#deps.scheduler.after(delayMs, run)
  }

  #handleOutput(output: PassOutput): void {
    if (this.#isOver) return
    this.#isBusy = false
    this.#isIdle = output.isIdle
    this.#clock.nowMs = Math.max(this.#clock.nowMs, output.nowMs)
    this.#isDue ||= output.wakeInMs === 0
    this.#setTimer(output.wakeInMs, this.#wake)
    if (output.entry !== '') this.#propose(output.entry, output.parcels, output.events)
    else if (output.parcels.length > 0) this.#unconfirmed.push(output)
    this.#confirm()
    if (output.longInputs !== undefined && !this.#isOver) {
      for (const input of output.longInputs) this.#thread.runLong(input)
    }
    this.#pump()
  }

  /** An entry that takes effect also proves that the epoch was current when the pass ran. */
  #propose(entry: Bytes, parcels: readonly Parcel[], events: Bytes = ''): void {
    const { member, scheduler } = this.#deps
    const bytes = entry.length
    this.#committingCount += 1
    this.#committingBytes += bytes
    this.#pausedUntilMs = scheduler.monotonicMs() + overlapAfterMs
    member.propose(toBuffer(entry), (_error, applied) =>
      this.#contain(() => {
        if (applied?.result !== true) return this.end()
        this.#committingBytes -= bytes
        if (--this.#committingCount === 0) this.#endPause()
        this.#release()
        this.#send(parcels)
        if (events !== '') this.#publish(events)
        // Clients that were just answered can join the next pass if their sockets are read first.
        if (this.#hasWork) scheduler.soon(() => scheduler.soon(this.#pumpSafely))
      }),
    )
  }

  /** A read confirms the passes that ended before it began. */
  #confirm(): void {
    if (this.#confirmingCount >= inFlightMax || this.#unconfirmed.length === 0) return
    const { member, db } = this.#deps
    const passes = this.#unconfirmed.splice(0)
    this.#confirmingCount += 1
    member.read(isConfirmed =>
      this.#contain(() => {
        if (!isConfirmed || db.position.epoch !== this.number) return this.end()
        this.#confirmingCount -= 1
        for (const pass of passes) this.#held.push(pass)
        this.#release()
        this.#confirm()
      }),
    )
  }

  #release(): void {
    const { epoch, sequence } = this.#deps.db.position
    while (epoch === this.number && (this.#held[0]?.sequence ?? Infinity) <= sequence) {
      this.#send(this.#held.shift()?.parcels ?? [])
    }
  }

  #publish(events: Bytes): void {
    for (const reader = new Reader(events); reader.hasMore;) {
      const [appId, channel, message] = [reader.field(), reader.field(), reader.field()]
      this.#deps.publish(appId, { channel, message, isSharded: false })
    }
  }

  #send(parcels: readonly Parcel[]): void {
    for (const [stream, answers] of parcels) this.#channels.get(stream)?.send(answers)
  }

  readonly #handleStuck = (): void => this.#handleDeath(`it was busy for ${stuckMs / 1000} s`)

  #handleDeath(reason: string): void {
    if (this.#isOver) return
    this.#deps.onFault(new Error(`the thread stopped: ${reason}`), 'Redis executor')
    this.end(true)
  }
}
