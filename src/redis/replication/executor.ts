/**
 * Runs the batches of one epoch on the leader. A pass executes what has arrived, and returns at
 * most one log entry, with the changed rows and the answers to the batches that changed them. It
 * does no I/O of its own; a node runs it in a thread (thread.ts).
 */

import { assert } from '../../base/errors.ts'
import { mebibyte } from '../../base/parse/size.ts'
import type { Bytes } from '../../store/redis/codec.ts'
import { Reader } from '../../store/redis/codec.ts'
import { encodeRedisEntry } from '../../store/redis/entry.ts'
import { entryWork, LongWork } from '../data/work.ts'
import { collectGarbage, execute, type Outcome, sweep } from '../execute.ts'
import { ScriptEngines } from '../lua/engines.ts'
import type { Args, ExecutionLimits, OnFault, Request } from '../types.ts'
import { Answers } from './answers.ts'
import { type AppQueue, AppQueues } from './app-queues.ts'
import { Chains, restOf } from './chains.ts'
import { EpochClock } from './clock.ts'
import { type ContextPorts, RequestContext } from './context.ts'
import { Interests, isSameWait, type Waiter } from './interests.ts'
import { LongRequests } from './long/requests.ts'
import {
  type Batch,
  encodeAnswer,
  fenceId,
  mayBlock,
  type Operation,
  type Publication,
  readOperation,
} from './messages.ts'
import type { EpochStart, InlineChanges, PassInput, PassOutput } from './passes.ts'
import {
  bytesOf,
  checkAnswerSize,
  errors,
  explainFullDisk,
  Refusal,
  replyToFailure,
} from './refusals.ts'
import { Overlay } from './rows/overlay.ts'
import { type Apps, Spaces } from './rows/spaces.ts'
import type { StoredRows } from './rows/stored-runs.ts'
import { Sweeper } from './sweeper.ts'
import { UnservedWaiters } from './unserved-waiters.ts'
import { applyWatches } from './watches.ts'

export interface ExecutorPorts extends ContextPorts {
  readonly stored: StoredRows
  wallMs(): number
  monotonicMs(): number
  /** Names the batch that is about to run, so that it is known if it stops the thread. */
  onRun(stream: number, batch: number): void
  /** A command failed unexpectedly. It had no effects. */
  readonly onFault: OnFault
}

/** With a pass's earlier batches, an entry stays below Raft's limit of 8 MiB. */
const requestBytesMax = 6 * mebibyte
const passMsMax = 5
const sweepRows = 250

const writeSizeReply =
  '-ERR the changes and reply of one command exceed 6 MiB; split it into several\r\n'

interface Attempt {
  /** `long` is the context of a trial that was undone. */
  readonly outcome: Outcome | { readonly long: RequestContext }
  readonly publications: readonly Publication[]
}

/** The replies of one batch so far. */
interface Progress {
  readonly replies: Bytes[]
  readonly publications: Publication[]
  hasEffects: boolean
  isContinued: boolean
}

export class Executor {
  readonly #start: Omit<EpochStart, 'effects'>
  readonly #ports: ExecutorPorts
  readonly #overlay: Overlay
  readonly #spaces: Spaces
  readonly #long: LongRequests
  readonly #queues = new AppQueues()
  readonly #answers = new Answers(this.#queues)
  readonly #interests = new Interests(appId => this.#queues.activate(appId))
  readonly #sweeper = new Sweeper({
    appIds: () => this.#spaces.byApp.keys(),
    sweepAbandoned: () => this.#spaces.sweep(sweepRows),
    sweepApp: appId => this.#sweepApp(appId),
  })
  readonly #engines = new ScriptEngines()
  readonly #chains = new Chains()
  readonly #unserved: UnservedWaiters
  readonly #clock: EpochClock
  #limits: ExecutionLimits
  /** When the running work must yield, on the monotonic clock. */
  #deadlineMs = 0
  #isTimeLogged = false
  /** The last pass had no room for requests, so the next belongs to them. */
  #hasSweepFilledPass = false

  constructor({ effects, ...start }: EpochStart, ports: ExecutorPorts) {
    this.#start = start
    this.#ports = ports
    this.#overlay = new Overlay(ports.stored, effects)
    this.#spaces = new Spaces(this.#overlay, start.epoch)
    this.#unserved = new UnservedWaiters(this.#overlay)
    this.#long = new LongRequests({
      overlay: this.#overlay,
      spaces: this.#spaces,
      queues: this.#queues,
      interests: this.#interests,
      answers: this.#answers,
      sliceBytes: Math.max(16, start.passBytes >> 2),
      addWaiter: waiter => this.#addWaiter(waiter),
      collectGarbage: appId => this.#sweepWith(collectGarbage, appId) === true,
      logTime: () => {
        this.#isTimeLogged = true
      },
      onFault: ports.onFault,
    })
    this.#limits = start.limits
    this.#clock = new EpochClock(start.nowMs, ports.monotonicMs())
  }

  /** The rows that are held in memory until they are on disk. */
  get changedRowCount(): number {
    return this.#overlay.changedRowCount
  }

  pass(input: PassInput): PassOutput {
    const ports = this.#ports
    this.#accept(input)
    const startedMs = ports.monotonicMs()
    this.#deadlineMs = startedMs + passMsMax
    const isSweeping = startedMs >= this.#sweeper.dueMs && !this.#hasSweepFilledPass
    if (isSweeping) this.#sweeper.run(startedMs, this.#mustYield)
    if (isSweeping || !input.isPartial) this.#hasSweepFilledPass = isSweeping && this.#isFull
    if (!input.isPartial) this.#serveApps()
    ports.onRun(0, 0)
    const endedMs = ports.monotonicMs()
    for (const { stream, batch, block } of this.#interests.takeOverdue(endedMs)) {
      this.#answer(stream, batch, newProgress([block.timeoutReply]))
    }
    return this.#finishPass(input.spareBytes < 0, endedMs)
  }

  /** Brings the executor to where it would be had it run the inline turns itself. */
  adopt({ sequence, nowMs, effects, apps, counts, batches }: InlineChanges): void {
    this.#overlay.adopt(effects, sequence)
    this.#clock.nowMs = Math.max(this.#clock.nowMs, nowMs)
    for (const [appId, { bytes, writes, expired, changedKeys }] of apps) {
      const space = this.#spaces.byApp.get(appId)
      assert(space !== undefined, 'inline passes run only for apps that the executor knows')
      space.bytes = bytes
      space.savedBytes = bytes
      space.counters.writes += writes
      space.counters.expired += expired
      const keys = new Reader(changedKeys)
      while (keys.hasMore) this.#interests.changed(appId, keys.field())
    }
    for (const operation of counts) this.#receive(0, operation)
    const ids = new Reader(batches)
    while (ids.hasMore) this.#chains.adopt(ids.uint(), ids.uint(), ids.uint())
  }

  #accept(input: PassInput): void {
    const { messages, apps, durableSequence, spareBytes, isUpgradePending } = input
    this.#overlay.dropDurable(durableSequence)
    // Commands then refuse what may add data, as they do for a full app.
    const appBytes = spareBytes < 0 ? -1 : this.#start.limits.appBytes
    this.#limits = { ...this.#start.limits, appBytes, isUpgradePending }
    if (apps !== undefined) this.#setApps(apps)
    this.#long.beginPass(input)
    for (const reader = new Reader(messages); reader.hasMore;) {
      const stream = reader.uint()
      const operations = new Reader(reader.field())
      while (operations.hasMore) this.#receive(stream, readOperation(operations))
    }
  }

  #setApps(apps: Apps): void {
    const before = this.#spaces.byApp
    for (const appId of this.#spaces.setApps(apps)) {
      this.#interests.changed(appId)
      this.#engines.drop(appId)
      this.#long.abandon(appId)
    }
    for (const [appId, space] of this.#spaces.byApp) {
      if (before.get(appId) === space) continue
      this.#long.recover(appId, space)
      this.#unserved.adopt(appId, space)
    }
  }

  #receive(stream: number, operation: Operation): void {
    const queues = this.#queues
    if (operation.type === 'batch') queues.activate(operation.appId).add(stream, operation)
    else if (operation.type === 'counts') {
      const space = this.#spaces.byApp.get(operation.appId)
      if (space?.key !== operation.space) return
      space.counters.hits += operation.hits
      space.counters.misses += operation.misses
    } else if (operation.type === 'resume') {
      queues.activate(operation.appId).resume(stream)
      this.#interests.unpark(operation.appId)
    } else if (operation.type === 'leave') {
      for (const app of queues.all) if (app.leave(stream, operation.session)) return
      this.#interests.leave(stream, operation.session)
      this.#long.leave(stream, operation.session)
    } else {
      for (const app of queues.all) app.endStream(stream)
      this.#interests.leave(stream)
      this.#long.leave(stream)
      if (operation.type === 'fence') this.#answer(stream, undefined, newProgress([], true))
    }
  }

  #serveApps(): void {
    const startedMs = this.#ports.monotonicMs()
    // A batch that has begun gets more time, because each cut costs a further answer.
    this.#deadlineMs = startedMs + 2 * passMsMax
    let nowMs = startedMs
    for (let count = 0; !this.#isFull && nowMs - startedMs <= passMsMax; count++) {
      const app = this.#queues.next(this.#hasWork)
      // Answers leave at the end of the pass, so a slow app starts a pass of its own.
      if (app === undefined || (count > 0 && app.lastMs > passMsMax)) return
      this.#serve(app)
      const beforeMs = nowMs
      nowMs = this.#ports.monotonicMs()
      this.#queues.charge(app, nowMs - beforeMs)
    }
  }

  readonly #hasWork = ({ appId, hasBatches }: AppQueue): boolean =>
    this.#long.holds(appId)
      ? this.#long.hasStep(appId)
      : hasBatches || this.#interests.hasReady(appId)

  #serve(app: AppQueue): void {
    if (this.#long.holds(app.appId)) {
      this.#long.step(app.appId)
      // The sweeper would never find an app free that sends one long request after another.
      return void this.#sweepApp(app.appId)
    }
    if (this.#interests.hasReady(app.appId)) return this.#serveWaiters(app.appId)
    const queued = app.take()
    if (queued === undefined) return
    const { stream, batch, hasLeft } = queued
    // A client that has left must not take an element.
    if (!hasLeft || !mayBlock(batch.requests[0])) this.#runBatch(stream, batch, hasLeft)
    if (hasLeft) this.#interests.leave(stream, batch.session)
  }

  readonly #mustYield = (): boolean => this.#isFull || this.#ports.monotonicMs() > this.#deadlineMs

  get #isFull(): boolean {
    return this.#overlay.effectBytes + this.#answers.bytes >= this.#start.passBytes
  }

  #finishPass(isDeletion: boolean, nowMs: number): PassOutput {
    const overlay = this.#overlay
    this.#spaces.save()
    this.#unserved.update(this.#interests, this.#spaces.byApp)
    const logged = this.#answers.takeLogged()
    let entry = ''
    if (overlay.mark > 0 || logged.length > 0 || this.#isTimeLogged) {
      const effects = overlay.takeEffects()
      entry = encodeRedisEntry({
        type: 'pass',
        epoch: this.#start.epoch,
        sequence: overlay.sequence,
        nowMs: this.#clock.nowMs,
        isDeletion,
        effects,
        parcels: logged,
      })
    }
    const parcels = this.#answers.takeDirect()
    this.#answers.bytes = 0
    this.#isTimeLogged = false
    const hasWork = this.#queues.next(this.#hasWork) !== undefined
    const wakeAtMs = hasWork ? nowMs : Math.min(this.#sweeper.dueMs, this.#interests.nextDeadlineMs)
    const wakeInMs = Math.min(Math.max(0, wakeAtMs - nowMs), this.#long.wakeInMs)
    const longInputs = this.#long.takeInputs(this.#limits)
    const { sequence } = overlay
    const isIdle = !hasWork && !this.#long.blocksAnyApp
    const output = { entry, sequence, parcels, wakeInMs, isIdle, longInputs }
    return { ...output, nowMs: this.#clock.nowMs, events: this.#answers.takeEvents() }
  }

  /**
   * Runs requests until the pass is over, and queues the rest. A request that blocks or is long
   * must begin a batch, so the client's node sends the requests from there on again.
   */
  #runBatch(stream: number, batch: Batch, hasLeft: boolean): void {
    const interests = this.#interests
    if (!this.#chains.mayRun(stream, batch))
      return void this.#answer(stream, batch, newProgress([]))
    // The watch was with another leader or stream, and may have missed a change.
    if (batch.wasWatching && !this.#isWatching(stream, batch)) {
      interests.watch(stream, batch).isTripped = true
    }
    const progress = newProgress([])
    let mayContinue = !hasLeft
    for (const request of batch.requests) {
      const outcome = this.#runRequest(stream, batch, request, progress)
      if (outcome !== undefined && !('reply' in outcome)) {
        mayContinue = false
        if (progress.replies.length > 0 || batch.earlier !== undefined) break
        // The request may have effects later.
        this.#logEarlierAnswers(stream, batch)
        const sinceMs = this.#ports.monotonicMs() - batch.waitedMs
        if ('long' in outcome) this.#long.add({ stream, batch, request, sinceMs }, outcome.long)
        else this.#addWaiter({ stream, batch, block: outcome.block, sinceMs })
        return this.#serveWaiters(batch.appId)
      }
      this.#serveWaiters(batch.appId)
      if (outcome === undefined || this.#long.holds(batch.appId)) break
      if (interests.hasReady(batch.appId) || this.#mustYield()) break
    }
    this.#endBatch(stream, batch, progress, mayContinue)
  }

  #endBatch(stream: number, batch: Batch, progress: Progress, mayContinue: boolean): void {
    const isCut = progress.replies.length < batch.requests.length
    const rest = isCut && mayContinue ? restOf(batch, progress.replies) : undefined
    progress.isContinued = rest !== undefined
    if (progress.hasEffects) this.#logEarlierAnswers(stream, batch)
    const answer = this.#answer(stream, batch, progress)
    if (isCut && rest === undefined) return
    this.#chains.complete(stream, batch, answer, progress.hasEffects, rest)
    if (rest !== undefined) this.#queues.activate(batch.appId).addRest(stream, rest)
  }

  #logEarlierAnswers(stream: number, batch: Batch): void {
    const answers = this.#chains.unloggedBefore(stream, batch)
    if (answers === '') return
    this.#answers.bytes += answers.length
    this.#answers.add(stream, answers, true)
  }

  #addWaiter(waiter: Waiter): void {
    const { stream, batch, block } = waiter
    const [request] = batch.requests
    this.#interests.addWaiter(waiter)
    const isSame = request !== undefined && 'command' in request && request.command === block.retry
    if (!isSame) this.#answer(stream, batch, newProgress([]), block.retry)
  }

  /** Adds the reply to `progress`. Returns undefined if the request must begin another batch. */
  #runRequest(stream: number, batch: Batch, request: Request, progress: Progress) {
    const { mark } = this.#overlay
    this.#ports.onRun(stream, batch.id)
    const { outcome, publications } = this.#attempt(batch.appId, 'Redis command', context => {
      const decided = applyWatches(this.#interests, context, stream, batch, request)
      if (decided !== undefined) return decided
      // Only now can the request become a long one, since other threads know no watches.
      context.work = this.#start.trialWork
      return execute(context, request, batch.protocol, this.#engines)
    })
    if (!('reply' in outcome)) return outcome
    const hasEffects = this.#overlay.mark > mark
    const bytes = outcome.reply.length + bytesOf(publications)
    // A long reply would otherwise go into the log with the writes before it.
    if (progress.hasEffects && !hasEffects && bytes > mebibyte) return undefined
    // The watch ends only here, since until here the transaction may have to run again.
    if ('transaction' in request) this.#interests.unwatch(stream, batch.session)
    progress.hasEffects ||= hasEffects
    progress.replies.push(outcome.reply)
    for (const publication of publications) progress.publications.push(publication)
    this.#answers.bytes += bytes
    return outcome
  }

  /** Calls `run` on the app's rows. It has either all its effects, or none and an error reply. */
  #attempt(appId: string, operation: string, run: (context: RequestContext) => Outcome): Attempt {
    const overlay = this.#overlay
    const rows = this.#spaces.byApp.get(appId)
    const failure = this.#long.refusalOf(appId)
    if (rows === undefined || failure !== undefined) {
      return { outcome: { reply: failure ?? errors.disabled }, publications: [] }
    }
    const request = {
      appId,
      rows,
      nowMs: this.#clock.advance(this.#ports.wallMs(), this.#ports.monotonicMs()),
      limits: this.#limits,
      work: entryWork,
    }
    const context = new RequestContext(request, overlay, this.#ports)
    const { mark, effectBytes } = overlay
    let outcome: Outcome
    try {
      outcome = context.atomically(() => {
        const result = run(context)
        const bytes = checkAnswerSize(result, context)
        const loggedBytes = overlay.mark > mark ? overlay.effectBytes - effectBytes + bytes : 0
        if (loggedBytes <= requestBytesMax) return result
        throw context.work.isTrial ? new LongWork() : new Refusal(writeSizeReply)
      })
    } catch (error) {
      if (error instanceof LongWork) return { outcome: { long: context }, publications: [] }
      outcome = { reply: replyToFailure(error, this.#ports.onFault, operation, appId) }
    }
    this.#spaces.touch(rows)
    this.#isTimeLogged ||= context.isTimeLogged
    this.#answers.addEvents(context.events)
    for (const key of context.changedKeys) this.#interests.changed(appId, key)
    return { outcome: explainFullDisk(outcome, context), publications: context.publications }
  }

  /** Retries the waiters whose keys have changed. What is left precedes the app's next batch. */
  #serveWaiters(appId: string): void {
    const interests = this.#interests
    /** Workers of one queue send the same command, and fare alike until something changes. */
    let blocked: Waiter | undefined
    while (interests.hasReady(appId) && !this.#long.holds(appId) && !this.#mustYield()) {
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
    const request = { command: block.retry, database: block.database }
    const outcome = this.#runRequest(stream, batch, request, progress)
    if (outcome === undefined || 'block' in outcome) return false
    // A key of another type does not wake a waiter, unless that may be its destination or group.
    const isWrongType = 'reply' in outcome && outcome.reply.startsWith('-WRONGTYPE')
    if (isWrongType && !/move|push|group/i.test(block.retry[0] ?? '')) return false
    this.#interests.removeWaiter(waiter)
    if ('long' in outcome) this.#long.add({ ...waiter, request }, outcome.long)
    else this.#answer(stream, batch, progress)
    return true
  }

  #isWatching(stream: number, { session }: Batch): boolean {
    return this.#interests.watchOf(stream, session) !== undefined
  }

  #answer(stream: number, batch: Batch | undefined, progress: Progress, retry: Args = []): Bytes {
    const { replies, publications, hasEffects, isContinued } = progress
    const isWatching = batch !== undefined && this.#isWatching(stream, batch)
    const id = batch?.id ?? fenceId
    const offset = batch?.earlier?.requests
    const answer = encodeAnswer({
      id,
      isWatching,
      offset,
      isContinued,
      replies,
      publications,
      retry,
    })
    this.#answers.add(stream, answer, hasEffects, batch?.appId)
    return answer
  }

  #sweepApp(appId: string): boolean | undefined {
    if (this.#long.holds(appId) || this.#long.refusalOf(appId) !== undefined) return false
    return this.#sweepWith(sweep, appId)
  }

  #sweepWith(remove: typeof sweep, appId: string): boolean | undefined {
    let hasMore: boolean | undefined
    this.#attempt(appId, 'Redis expiry', context => {
      // Hidden rows wait for the file, as the slices of a long request do.
      hasMore = remove(context, sweepRows, !this.#long.isWriteBehind)
      return { reply: '' }
    })
    return hasMore
  }
}

function newProgress(replies: Bytes[], hasEffects = false): Progress {
  return { replies, publications: [], hasEffects, isContinued: false }
}
