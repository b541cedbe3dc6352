/**
 * Runs the batches of one epoch on the leader. A turn executes what has arrived, and returns at
 * most one log entry, with the changed rows and the answers to the batches that changed them. It
 * does no I/O of its own; a node runs it in a thread (thread.ts).
 */
import { Reader } from '../../store/redis/codec.ts'
import { encodeRedisEntry, type Parcel } from '../../store/redis/entry.ts'
import { execute, expireIfDue, type Outcome, sweep } from '../execute.ts'
import { ScriptEngines } from '../lua/engines.ts'
import { encodeReply, nullArray } from '../reply.ts'
import type { Args, Bytes, ExecutionLimits, Request } from '../types.ts'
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
import { type Apps, Spaces } from './spaces.ts'

export interface ExecutorPorts extends ContextPorts {
  readonly stored: StoredRows
  wallMs(): number
  monotonicMs(): number
  /** Names the batch that is about to run, so that it is known if it stops the thread. */
  onRun(stream: number, batch: number): void
  /** A command failed unexpectedly. It had no effects. */
  onError(error: unknown): void
}

export interface EpochStart {
  readonly epoch: number
  /** The time of the last entry. */
  readonly nowMs: number
  /** The committed changes that are not on disk yet. */
  readonly effects: Bytes
  readonly limits: ExecutionLimits
  /** A turn ends once its effects and replies reach this size. */
  readonly turnBytes: number
}

export interface TurnInput {
  /** Pairs of a stream and a field with its operations. */
  readonly messages: Bytes
  /** Given in the first turn, and after a change. */
  readonly apps: Apps | undefined
  /** The last entry of this epoch that is on disk; -1 if not even its start is. */
  readonly durableSequence: number
  readonly isDiskFull: boolean
}

export interface TurnOutput {
  /** Empty if nothing changed. */
  readonly entry: Bytes
  /** The last entry so far. */
  readonly sequence: number
  /** Answers that are not in the entry. They may depend on every entry up to `sequence`. */
  readonly parcels: readonly Parcel[]
  /** When the next turn is due even without messages. */
  readonly wakeInMs: number
}

const mib = 1024 * 1024
/** With a turn's earlier batches, an entry stays below Raft's limit of 8 MiB. */
const requestBytesMax = 6 * mib
const replyBytesMax = 64 * mib
const watchedKeysMax = 100_000
const turnMsMax = 5
const sweepEveryMs = 250
const sweepRows = 250

const okReply = '+OK\r\n'
const errors = {
  disabled: '-ERR Redis is not enabled for this app\r\n',
  diskFull: "-OOM command not allowed while the leader's disk is full; see fnd status\r\n",
  internal: "-ERR the command failed and changed nothing; see the leader's log\r\n",
  writeSize: '-ERR the changes and reply of one command exceed 6 MiB; split it into several\r\n',
  replySize: '-ERR the reply exceeds 64 MiB; read the data in parts\r\n',
  watchCount: `-ERR a connection may watch at most ${watchedKeysMax} keys\r\n`,
}

/** Discards a request's effects, and gives this reply instead. */
class Refusal extends Error {}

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
  readonly #interests = new Interests()
  readonly #engines = new ScriptEngines()
  readonly #startMs: number
  #queue: (readonly [stream: number, Operation])[] = []
  #limits: ExecutionLimits
  #nowMs: number
  #sweepAtMs = 0
  /** The apps that the current round of the sweep has yet to finish. */
  #unswept: string[] = []
  /** The answers of this turn by stream, for the entry and for the connections. */
  #logged = new Map<number, Bytes>()
  #direct = new Map<number, Bytes>()
  #replyBytes = 0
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
    const startedMs = ports.monotonicMs()
    if (startedMs >= this.#sweepAtMs) this.#sweep(startedMs)
    this.#serveWaiters()
    let count = 0
    for (const [stream, operation] of this.#queue) {
      if (this.#isFull || (count > 0 && ports.monotonicMs() - startedMs > turnMsMax)) break
      count += 1
      if (operation.type === 'batch') this.#runBatch(stream, operation)
      else this.#interests.leave(stream, 'session' in operation ? operation.session : undefined)
      if (operation.type === 'fence') this.#answer(stream, undefined, newProgress([], true))
    }
    this.#queue = this.#queue.slice(count)
    ports.onRun(0, 0)
    const endedMs = ports.monotonicMs()
    for (const { stream, batch, block } of this.#interests.takeOverdue(endedMs)) {
      this.#answer(stream, batch, newProgress([block.timeoutReply]))
    }
    return this.#finishTurn(input.isDiskFull, endedMs)
  }

  #accept({ messages, apps, durableSequence, isDiskFull }: TurnInput): void {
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
      while (operations.hasMore) this.#queue.push([stream, readOperation(operations)])
    }
  }

  get #isFull(): boolean {
    return this.#overlay.effectBytes + this.#replyBytes >= this.#start.turnBytes
  }

  #finishTurn(isDeletion: boolean, nowMs: number): TurnOutput {
    const overlay = this.#overlay
    this.#spaces.save()
    let entry = ''
    if (overlay.mark > 0 || this.#logged.size > 0 || this.#isTimeLogged) {
      const effects = overlay.takeEffects()
      entry = encodeRedisEntry({
        type: 'turn',
        epoch: this.#start.epoch,
        sequence: overlay.sequence,
        nowMs: this.#nowMs,
        isDeletion,
        effects,
        parcels: [...this.#logged],
      })
    }
    const parcels = [...this.#direct]
    this.#logged = new Map()
    this.#direct = new Map()
    this.#replyBytes = 0
    this.#isTimeLogged = false
    const hasWork = this.#queue.length > 0 || this.#interests.hasReady
    const wakeAtMs = hasWork ? nowMs : Math.min(this.#sweepAtMs, this.#interests.nextDeadlineMs)
    return { entry, sequence: overlay.sequence, parcels, wakeInMs: Math.max(0, wakeAtMs - nowMs) }
  }

  /** Runs requests until one blocks or the turn is full. The client's node sends the rest again. */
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
        return this.#serveWaiters()
      }
      this.#serveWaiters()
      if (outcome === undefined || 'block' in outcome || this.#isFull) break
    }
    this.#answer(stream, batch, progress)
  }

  /** Adds the reply to `progress`. Returns undefined if the request must begin another batch. */
  #runRequest(stream: number, batch: Batch, request: Request, progress: Progress) {
    const { mark } = this.#overlay
    this.#ports.onRun(stream, batch.id)
    const { outcome, publications } = this.#attempt(batch.appId, context =>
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
    this.#replyBytes += bytes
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
    if (watch.keys.size + keys.length > watchedKeysMax) throw new Refusal(errors.watchCount)
    // A key that has already expired must not trip the new watch.
    for (const key of keys) expireIfDue(context, key)
    for (const key of context.changedKeys.splice(0)) this.#interests.changed(batch.appId, key)
    for (const key of keys) this.#interests.addKey(watch, key)
    return { reply: okReply }
  }

  /** Runs `work` on the app's rows. It has either all its effects, or none and an error reply. */
  #attempt(appId: string, work: (context: RequestContext) => Outcome) {
    const overlay = this.#overlay
    const rows = this.#spaces.byApp.get(appId)
    if (rows === undefined) return { outcome: { reply: errors.disabled }, publications: [] }
    const request = { appId, rows, nowMs: this.#advanceClock(), limits: this.#limits }
    const context = new RequestContext(request, overlay, this.#ports)
    const { mark, effectBytes } = overlay
    let outcome: Outcome
    try {
      outcome = context.atomically(() => {
        const result = work(context)
        const bytes = ('reply' in result ? result.reply.length : 0) + bytesOf(context.publications)
        if (bytes > replyBytesMax) throw new Refusal(errors.replySize)
        const loggedBytes = overlay.mark > mark ? overlay.effectBytes - effectBytes + bytes : 0
        if (loggedBytes > requestBytesMax) throw new Refusal(errors.writeSize)
        return result
      })
    } catch (error) {
      if (!(error instanceof Refusal)) this.#ports.onError(error)
      outcome = { reply: error instanceof Refusal ? error.message : errors.internal }
    }
    this.#spaces.touch(rows)
    this.#isTimeLogged ||= context.isTimeLogged
    for (const key of context.changedKeys) this.#interests.changed(appId, key)
    if (this.#limits.appBytes < 0 && 'reply' in outcome && outcome.reply.startsWith('-OOM')) {
      outcome = { reply: errors.diskFull }
    }
    return { outcome, publications: context.publications }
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

  /** Retries the waiters whose keys have changed. What a full turn leaves is first in the next. */
  #serveWaiters(): void {
    if (!this.#interests.hasReady) return
    /** Workers of one queue send the same command, and fare alike until something changes. */
    let blocked: Waiter | undefined
    while (!this.#isFull) {
      const waiter = this.#interests.takeReady()
      if (waiter === undefined) return
      if (blocked !== undefined && isSameWait(blocked, waiter)) continue
      blocked = this.#retry(waiter) ? undefined : waiter
    }
  }

  /** Returns whether the waiter was served. */
  #retry(waiter: Waiter): boolean {
    const { stream, batch, block } = waiter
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
    const answers = hasEffects ? this.#logged : this.#direct
    const answer = encodeAnswer({ id, isWatching, replies, publications, retry })
    answers.set(stream, (answers.get(stream) ?? '') + answer)
  }

  /** Removes a slice of expired keys or abandoned rows. A round visits every app. */
  #sweep(nowMs: number): void {
    if (this.#unswept.length === 0) this.#unswept = [...this.#spaces.byApp.keys()]
    let hasMore = this.#spaces.sweep(sweepRows)
    for (const appId of this.#unswept.splice(0)) {
      let isUnfinished = this.#isFull
      if (!isUnfinished) {
        this.#attempt(appId, context => {
          isUnfinished = sweep(context, sweepRows)
          return { reply: '' }
        })
      }
      hasMore ||= isUnfinished
      if (isUnfinished && this.#isFull) this.#unswept.push(appId)
    }
    this.#sweepAtMs = nowMs + (hasMore ? 1 : sweepEveryMs)
  }
}

function newProgress(replies: Bytes[], hasEffects = false): Progress {
  return { replies, publications: [], hasEffects }
}

function bytesOf(publications: readonly Publication[]): number {
  let bytes = 0
  for (const { channel, message } of publications) bytes += channel.length + message.length + 8
  return bytes
}

function isSameWait(a: Waiter, b: Waiter): boolean {
  const [first, second] = [a.block.retry, b.block.retry]
  if (a.batch.appId !== b.batch.appId || first.length !== second.length) return false
  return first.every((argument, at) => argument === second[at])
}
