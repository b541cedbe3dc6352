/**
 * Runs the batches of one epoch on the leader. A turn executes what has arrived, and returns at
 * most one log entry, with the changed rows and the answers to the batches that changed them. It
 * does no I/O of its own; a node runs it in a thread (thread.ts).
 */
import type { Bytes } from '../../store/redis/codec.ts'
import { Reader } from '../../store/redis/codec.ts'
import { encodeRedisEntry } from '../../store/redis/entry.ts'
import { execute, expireIfDue, type Outcome, sweep } from '../execute.ts'
import { ScriptEngines } from '../lua/engines.ts'
import { encodeReply, nullArray } from '../reply.ts'
import type { Args, ExecutionLimits, OnFault, Request } from '../types.ts'
import { Answers } from './answers.ts'
import { type AppQueue, AppQueues } from './app-queues.ts'
import { type ContextPorts, RequestContext } from './context.ts'
import { Interests, type Waiter } from './interests.ts'
import {
  type Batch,
  encodeAnswer,
  fenceId,
  type Operation,
  type Publication,
  readOperation,
} from './messages.ts'
import { Overlay, type StoredRows } from './overlay.ts'
import { bytesOf, checkAnswerSize, errors, explainFullDisk, Refusal, replyToFailure } from './refusals.ts'
import { Spaces } from './spaces.ts'
import { Sweeper } from './sweeper.ts'
import type { EpochStart, TurnInput, TurnOutput } from './turns.ts'

export interface ExecutorPorts extends ContextPorts {
  readonly stored: StoredRows
  wallMs(): number
  monotonicMs(): number
  /** Names the batch that is about to run, so that it is known if it stops the thread. */
  onRun(stream: number, batch: number): void
  /** A command failed unexpectedly. It had no effects. */
  readonly onFault: OnFault
}

const mib = 1024 * 1024
/** With a turn's earlier batches, an entry stays below Raft's limit of 8 MiB. */
const requestBytesMax = 6 * mib
const watchedKeysMax = 100_000
const turnMsMax = 5
const sweepRows = 250

const okReply = '+OK\r\n'
const writeSizeReply =
  '-ERR the changes and reply of one command exceed 6 MiB; split it into several\r\n'
const watchCountReply = `-ERR a connection may watch at most ${watchedKeysMax} keys\r\n`

/** The replies of one batch so far. */
interface Progress {
  readonly replies: Bytes[]
  readonly publications: Publication[]
  hasEffects: boolean
}

export class Executor {
  readonly #start: Omit<EpochStart, 'effects'>
  readonly #ports: ExecutorPorts
  readonly #overlay: Overlay
  readonly #spaces: Spaces
  readonly #queues = new AppQueues()
  readonly #answers = new Answers(this.#queues)
  readonly #interests = new Interests(appId => this.#queues.activate(appId))
  readonly #sweeper = new Sweeper({
    appIds: () => this.#spaces.byApp.keys(),
    sweepAbandoned: () => this.#spaces.sweep(sweepRows),
    sweepApp: appId => this.#sweepApp(appId),
  })
  readonly #engines = new ScriptEngines()
  readonly #startMs: number
  #limits: ExecutionLimits
  #nowMs: number
  #mayPageStrings = false
  /** When the running work must yield, on the monotonic clock. */
  #deadlineMs = 0
  #isTimeLogged = false

  constructor({ effects, ...start }: EpochStart, ports: ExecutorPorts) {
    this.#start = start
    this.#ports = ports
    this.#overlay = new Overlay(ports.stored, effects)
    this.#spaces = new Spaces(this.#overlay)
    this.#limits = start.limits
    this.#nowMs = start.nowMs
    this.#startMs = ports.monotonicMs()
  }

  turn(input: TurnInput): TurnOutput {
    const ports = this.#ports
    this.#accept(input)
    this.#mayPageStrings = input.mayPageStrings
    const startedMs = ports.monotonicMs()
    this.#deadlineMs = startedMs + turnMsMax
    if (startedMs >= this.#sweeper.dueMs) this.#sweeper.run(startedMs, this.#mustYield)
    if (!input.isPartial) this.#serveApps()
    ports.onRun(0, 0)
    const endedMs = ports.monotonicMs()
    for (const { stream, batch, block } of this.#interests.takeOverdue(endedMs)) {
      this.#answer(stream, batch, newProgress([block.timeoutReply]))
    }
    return this.#finishTurn(input.isDiskFull, endedMs)
  }

  #accept({ messages, apps, durableSequence, isDiskFull, mayPause }: TurnInput): void {
    this.#answers.mayPause = mayPause
    this.#overlay.dropDurable(durableSequence)
    // Commands then refuse what may add data, as they do for a full app.
    this.#limits = isDiskFull ? { ...this.#start.limits, appBytes: -1 } : this.#start.limits
    for (const appId of apps === undefined ? [] : this.#spaces.setApps(apps)) {
      this.#interests.changed(appId)
      this.#engines.drop(appId)
    }
    for (const reader = new Reader(messages); reader.hasMore; ) {
      const stream = reader.uint()
      const operations = new Reader(reader.field())
      while (operations.hasMore) this.#receive(stream, readOperation(operations))
    }
  }

  #receive(stream: number, operation: Operation): void {
    const queues = this.#queues
    if (operation.type === 'batch') queues.activate(operation.appId).add(stream, operation)
    else if (operation.type === 'resume') {
      queues.activate(operation.appId).resume(stream)
      this.#interests.unpark(operation.appId)
    } else if (operation.type === 'leave') {
      for (const app of queues.all) if (app.leave(stream, operation.session)) return
      this.#interests.leave(stream, operation.session)
    } else {
      for (const app of queues.all) app.endStream(stream)
      this.#interests.leave(stream)
      if (operation.type === 'fence') this.#answer(stream, undefined, newProgress([], true))
    }
  }

  #serveApps(): void {
    const startedMs = this.#ports.monotonicMs()
    // A batch that has begun gets more time, because its node must send the rest again.
    this.#deadlineMs = startedMs + 2 * turnMsMax
    let nowMs = startedMs
    for (let count = 0; !this.#isFull && nowMs - startedMs <= turnMsMax; count++) {
      const app = this.#queues.next(this.#interests.hasReady)
      // Answers leave at the end of the turn, so a slow app starts a turn of its own.
      if (app === undefined || (count > 0 && app.lastMs > turnMsMax)) return
      this.#serve(app)
      const beforeMs = nowMs
      nowMs = this.#ports.monotonicMs()
      this.#queues.charge(app, nowMs - beforeMs)
    }
  }

  #serve(app: AppQueue): void {
    if (this.#interests.hasReady(app.appId)) return this.#serveWaiters(app.appId)
    const queued = app.take()
    if (queued === undefined) return
    this.#runBatch(queued.stream, queued.batch)
    if (queued.hasLeft) this.#interests.leave(queued.stream, queued.batch.session)
  }

  readonly #mustYield = (): boolean => this.#isFull || this.#ports.monotonicMs() > this.#deadlineMs

  get #isFull(): boolean {
    return this.#overlay.effectBytes + this.#answers.bytes >= this.#start.turnBytes
  }

  #finishTurn(isDeletion: boolean, nowMs: number): TurnOutput {
    const overlay = this.#overlay
    this.#spaces.save()
    const logged = this.#answers.takeLogged()
    let entry = ''
    if (overlay.mark > 0 || logged.length > 0 || this.#isTimeLogged) {
      const effects = overlay.takeEffects()
      entry = encodeRedisEntry({
        type: 'turn',
        epoch: this.#start.epoch,
        sequence: overlay.sequence,
        nowMs: this.#nowMs,
        isDeletion,
        effects,
        parcels: logged,
      })
    }
    const parcels = this.#answers.takeDirect()
    this.#answers.bytes = 0
    this.#isTimeLogged = false
    const hasWork = this.#queues.next(this.#interests.hasReady) !== undefined
    const wakeAtMs = hasWork ? nowMs : Math.min(this.#sweeper.dueMs, this.#interests.nextDeadlineMs)
    return { entry, sequence: overlay.sequence, parcels, wakeInMs: Math.max(0, wakeAtMs - nowMs) }
  }

  /** Runs requests until one blocks or the turn is over. The client's node sends the rest again. */
  #runBatch(stream: number, batch: Batch): void {
    const interests = this.#interests
    // The watch was with another leader or stream, and may have missed a change.
    if (batch.wasWatching && !this.#isWatching(stream, batch)) {
      interests.watch(stream, batch).isTripped = true
    }
    const progress = newProgress([])
    for (const request of batch.requests) {
      // A transaction ends the watch, so it could not be run again if its reply is too long.
      if (progress.hasEffects && !('command' in request) && this.#isWatching(stream, batch)) break
      const outcome = this.#runRequest(stream, batch, request, progress)
      if (outcome !== undefined && 'block' in outcome && progress.replies.length === 0) {
        const { block } = outcome
        const sinceMs = this.#ports.monotonicMs() - batch.waitedMs
        interests.addWaiter({ stream, batch, block, sinceMs })
        const isSame = 'command' in request && request.command === block.retry
        if (!isSame) this.#answer(stream, batch, progress, block.retry)
        return this.#serveWaiters(batch.appId)
      }
      this.#serveWaiters(batch.appId)
      if (outcome === undefined || 'block' in outcome) break
      if (interests.hasReady(batch.appId) || this.#mustYield()) break
    }
    this.#answer(stream, batch, progress)
  }

  /** Adds the reply to `progress`. Returns undefined if the request must begin another batch. */
  #runRequest(stream: number, batch: Batch, request: Request, progress: Progress) {
    const { mark } = this.#overlay
    this.#ports.onRun(stream, batch.id)
    const { outcome, publications } = this.#attempt(batch.appId, 'Redis command', context =>
      this.#dispatch(context, stream, batch, request),
    )
    if ('block' in outcome) return outcome
    const hasEffects = this.#overlay.mark > mark
    const bytes = outcome.reply.length + bytesOf(publications)
    // A long reply would otherwise go into the log with the writes before it.
    if (progress.hasEffects && !hasEffects && bytes > mib) return undefined
    progress.hasEffects ||= hasEffects
    progress.replies.push(outcome.reply)
    for (const publication of publications) progress.publications.push(publication)
    this.#answers.bytes += bytes
    return outcome
  }

  #dispatch(context: RequestContext, stream: number, batch: Batch, request: Request): Outcome {
    const interests = this.#interests
    if ('command' in request) {
      const { command } = request
      const name = command[0]?.toLowerCase()
      if (name === 'watch') return this.#watch(context, stream, batch, command.slice(1))
      if (name === 'unwatch' && command.length === 1) {
        interests.unwatch(stream, batch.session)
        return { reply: okReply }
      }
    } else {
      const watch = interests.watchOf(stream, batch.session)
      interests.unwatch(stream, batch.session)
      for (const key of watch?.keys ?? []) expireIfDue(context, key)
      if (watch?.isTripped === true || context.changedKeys.length > 0) {
        return { reply: encodeReply(nullArray, batch.protocol) }
      }
    }
    return execute(context, request, batch.protocol, this.#engines)
  }

  #watch(context: RequestContext, stream: number, batch: Batch, keys: Args): Outcome {
    if (keys.length === 0)
      throw new Refusal("-ERR wrong number of arguments for 'watch' command\r\n")
    const watch = this.#interests.watch(stream, batch)
    if (watch.keys.size + keys.length > watchedKeysMax) throw new Refusal(watchCountReply)
    // A key that has already expired must not trip the new watch.
    for (const key of keys) expireIfDue(context, key)
    for (const key of context.changedKeys.splice(0)) this.#interests.changed(batch.appId, key)
    for (const key of keys) this.#interests.addKey(watch, key)
    return { reply: okReply }
  }

  /** Runs `work` on the app's rows. It has either all its effects, or none and an error reply. */
  #attempt(appId: string, operation: string, work: (context: RequestContext) => Outcome) {
    const overlay = this.#overlay
    const rows = this.#spaces.byApp.get(appId)
    if (rows === undefined) return { outcome: { reply: errors.disabled }, publications: [] }
    const request = {
      appId,
      rows,
      nowMs: this.#advanceClock(),
      limits: this.#limits,
      mayPageStrings: this.#mayPageStrings,
    }
    const context = new RequestContext(request, overlay, this.#ports)
    const { mark, effectBytes } = overlay
    let outcome: Outcome
    try {
      outcome = context.atomically(() => {
        const result = work(context)
        const bytes = checkAnswerSize(result, context)
        const loggedBytes = overlay.mark > mark ? overlay.effectBytes - effectBytes + bytes : 0
        if (loggedBytes > requestBytesMax) throw new Refusal(writeSizeReply)
        return result
      })
    } catch (error) {
      outcome = { reply: replyToFailure(error, this.#ports.onFault, operation, appId) }
    }
    this.#spaces.touch(rows)
    this.#isTimeLogged ||= context.isTimeLogged
    for (const key of context.changedKeys) this.#interests.changed(appId, key)
    return { outcome: explainFullDisk(outcome, context), publications: context.publications }
  }

  /**
   * The time never goes back. While the wall clock is behind, it runs at half speed, so that keys
   * still expire and the wall clock catches up.
   */
  #advanceClock(): number {
    const slowMs = this.#start.nowMs + (this.#ports.monotonicMs() - this.#startMs) / 2
    this.#nowMs = Math.floor(Math.max(this.#nowMs, slowMs, this.#ports.wallMs()))
    return this.#nowMs
  }

  /** Retries the waiters whose keys have changed. What is left precedes the app's next batch. */
  #serveWaiters(appId: string): void {
    const interests = this.#interests
    /** Workers of one queue send the same command, and fare alike until something changes. */
    let blocked: Waiter | undefined
    while (interests.hasReady(appId) && !this.#mustYield()) {
      const waiter = interests.takeReady(appId)
      if (waiter === undefined) return
      if (blocked !== undefined && isSameWait(blocked, waiter)) continue
      blocked = this.#retry(waiter) ? undefined : waiter
    }
  }

  /** Returns false if the waiter's command still blocks. */
  #retry(waiter: Waiter): boolean {
    const { stream, batch, block } = waiter
    // Every reader of a stream gets a copy of an entry, and none loses anything by waiting.
    if (
      this.#queues.activate(batch.appId).isPaused(stream) &&
      /^xread$/i.test(block.retry[0] ?? '')
    ) {
      this.#interests.park(waiter)
      return true
    }
    const progress = newProgress([])
    const outcome = this.#runRequest(stream, batch, { command: block.retry }, progress)
    if (outcome === undefined || 'block' in outcome) return false
    // A key of another type does not wake a waiter, unless that may be its destination or group.
    const isWrongType = outcome.reply.startsWith('-WRONGTYPE')
    if (isWrongType && !/move|push|group/i.test(block.retry[0] ?? '')) return false
    this.#interests.removeWaiter(waiter)
    this.#answer(stream, batch, progress)
    return true
  }

  #isWatching(stream: number, { session }: Batch): boolean {
    return this.#interests.watchOf(stream, session) !== undefined
  }

  #answer(stream: number, batch: Batch | undefined, progress: Progress, retry: Args = []): void {
    const { replies, publications, hasEffects } = progress
    const isWatching = batch !== undefined && this.#isWatching(stream, batch)
    const id = batch?.id ?? fenceId
    const answer = encodeAnswer({ id, isWatching, replies, publications, retry })
    this.#answers.add(stream, answer, hasEffects, batch?.appId)
  }

  #sweepApp(appId: string): boolean | undefined {
    let hasMore: boolean | undefined
    this.#attempt(appId, 'Redis expiry', context => {
      hasMore = sweep(context, sweepRows)
      return { reply: '' }
    })
    return hasMore
  }
}

function newProgress(replies: Bytes[], hasEffects = false): Progress {
  return { replies, publications: [], hasEffects }
}

function isSameWait(a: Waiter, b: Waiter): boolean {
  const [first, second] = [a.block.retry, b.block.retry]
  if (a.batch.appId !== b.batch.appId || first.length !== second.length) return false
  return first.every((argument, at) => argument === second[at])
}
