/**
 * The executor's part in long requests. Another thread runs one (run.ts), and its effects then
 * enter the log in slices (staged.ts). All that time the app is held: nothing else of it runs.
 */
import { type Bytes, fromBuffer, Reader } from '../../../store/redis/codec.ts'
import { entryWork } from '../../data/work.ts'
import type { ExecutionLimits, OnFault, Request } from '../../types.ts'
import type { Answers } from '../answers.ts'
import type { AppQueues } from '../app-queues.ts'
import type { RequestContext } from '../context.ts'
import type { Interests, Waiter } from '../interests.ts'
import { encodeAnswer, encodePart, encodeRequest, mayBlock } from '../messages.ts'
import type { PassInput } from '../passes.ts'
import { errors, replyToFailure } from '../refusals.ts'
import type { Overlay } from '../rows/overlay.ts'
import type { Space, Spaces } from '../rows/spaces.ts'
import type { LongInput, LongOutput, LongResult } from './run.ts'
import { StagedChange } from './staged.ts'

export interface LongRequestsDeps {
  readonly overlay: Overlay
  readonly spaces: Spaces
  readonly queues: AppQueues
  readonly interests: Interests
  readonly answers: Answers
  readonly sliceBytes: number
  readonly addWaiter: (waiter: Waiter) => void
  /** Deletes some discarded rows, and returns whether more may be left. */
  readonly collectGarbage: (appId: string) => boolean
  readonly logTime: () => void
  readonly onFault: OnFault
}

export interface LongRequest extends Omit<Waiter, 'block'> {
  readonly request: Request
}

interface Uncommitted extends LongRequest {
  /** The time of its trial, at which a transaction's watches were checked. */
  readonly nowMs: number
  readonly removedMembers: number
  readonly space: Space
  readonly change: StagedChange
  /** How often discarded rows may still be deleted before it runs. */
  sweepsLeft: number
  /** 0 until a thread has it. */
  id: number
  output: LongOutput | undefined
  /** The size of the effects and the answer, or 0 if there are no effects. */
  loggedBytes: number
  /** How much of the answer is in the log. */
  answeredBytes: number
}

/** A request deletes discarded rows, waits for a thread, runs there, and has its output logged. */
function phaseOf(one: Uncommitted): 'sweeping' | 'waiting' | 'running' | 'staging' {
  if (one.output !== undefined) return 'staging'
  if (one.id !== 0) return 'running'
  return one.sweepsLeft > 0 ? 'sweeping' : 'waiting'
}

/** This bounds memory, and one app cannot keep another's long request waiting. */
const concurrentMax = 2
const writeBehindCheckMs = 2
/**
 * The sweeper skips a held app, so a request first deletes discarded rows: up to twice as many as
 * the last one wrote. That keeps pace, and does not hold the app for all of a large flush.
 */
const sweeps = { min: 50, perSlice: 4 }
/** Deletions may use the disk's reserve, which is too small for a larger change. */
const reserveBytesMax = entryWork.writtenBytes

export class LongRequests {
  /** While the file is behind, more slices would stall the log for everyone. */
  #isWriteBehind = false
  #spareBytes = 0
  readonly #deps: LongRequestsDeps
  /** By app, as are the next three. */
  readonly #uncommitted = new Map<string, Uncommitted>()
  readonly #committed = new Map<string, StagedChange>()
  /** The reply to every command of an app whose committed change cannot be read. */
  readonly #failures = new Map<string, Bytes>()
  readonly #lastSliceCounts = new Map<string, number>()
  /** The apps of the requests in threads, including cancelled ones, by id. */
  readonly #running = new Map<number, string>()
  #lastId = 0

  constructor(deps: LongRequestsDeps) {
    this.#deps = deps
  }

  get isWriteBehind(): boolean {
    return this.#isWriteBehind
  }

  get wakeInMs(): number {
    return this.#isWriteBehind && !this.#isIdle ? writeBehindCheckMs : Number.POSITIVE_INFINITY
  }

  get #isIdle(): boolean {
    return this.#uncommitted.size === 0 && this.#committed.size === 0
  }

  /** Whether any app is held, or has its commands refused. */
  get blocksAnyApp(): boolean {
    return !this.#isIdle || this.#failures.size > 0
  }

  readonly holds = (appId: string): boolean =>
    !this.#isIdle &&
    (this.#uncommitted.has(appId) || this.#committed.has(appId)) &&
    !this.#lacksRoom(appId)

  /** The reply to every command of an app whose committed change cannot go on. */
  refusalOf(appId: string): Bytes | undefined {
    return this.#lacksRoom(appId) ? errors.diskFull : this.#failures.get(appId)
  }

  #lacksRoom(appId: string): boolean {
    return this.#spareBytes < 0 && (this.#committed.get(appId)?.bytes ?? 0) > reserveBytesMax
  }

  hasStep(appId: string): boolean {
    if (this.#isWriteBehind) return false
    const one = this.#uncommitted.get(appId)
    if (one === undefined) return this.#committed.has(appId)
    const phase = phaseOf(one)
    return phase === 'sweeping' || phase === 'staging'
  }

  /** Completes or discards what an earlier epoch has left in the app's space. */
  recover(appId: string, space: Space): void {
    this.#contain(appId, () => {
      const change = new StagedChange(this.#deps.overlay, space.prefix)
      change.load()
      if (change.isCommitted) this.#committed.set(appId, change)
      else change.discard()
    })
  }

  add(long: LongRequest, { appId, rows: space, nowMs, work }: RequestContext): void {
    if ('transaction' in long.request) this.#deps.interests.unwatch(long.stream, long.batch.session)
    const change = new StagedChange(this.#deps.overlay, space.prefix)
    const progress = { id: 0, output: undefined, loggedBytes: 0, answeredBytes: 0 }
    const sweepsLeft = Math.max(
      sweeps.min,
      sweeps.perSlice * (this.#lastSliceCounts.get(appId) ?? 0),
    )
    const trial = { nowMs, removedMembers: work.removedMembers }
    this.#uncommitted.set(appId, { ...long, ...trial, space, change, sweepsLeft, ...progress })
  }

  /** Returns the requests that threads must run now. */
  takeInputs(limits: ExecutionLimits): LongInput[] | undefined {
    if (this.#uncommitted.size === 0) return undefined
    const all = [...this.#uncommitted.values()]
    const free =
      concurrentMax - this.#running.size - all.filter(one => phaseOf(one) === 'staging').length
    const busyApps = new Set(this.#running.values())
    const waiting = all.filter(one => phaseOf(one) === 'waiting' && !busyApps.has(one.batch.appId))
    return waiting.slice(0, free).map(one => this.#start(one, limits))
  }

  beginPass({ longResults, isWriteBehind, spareBytes }: PassInput): void {
    this.#isWriteBehind = isWriteBehind
    this.#spareBytes = spareBytes
    if (longResults !== undefined) for (const result of longResults) this.#receive(result)
    if (this.#isIdle) return
    for (const appId of [...this.#uncommitted.keys(), ...this.#committed.keys()]) {
      this.#deps.queues.activate(appId)
    }
  }

  /** Adds one sweep, slice or part of the answer, to the pass's entry. */
  step(appId: string): void {
    const one = this.#uncommitted.get(appId)
    if (one === undefined) this.#applyNext(appId)
    else if (one.output !== undefined) this.#stage(one, one.output)
    else one.sweepsLeft = this.#deps.collectGarbage(appId) ? one.sweepsLeft - 1 : 0
  }

  #applyNext(appId: string): void {
    this.#contain(appId, () => {
      if (!this.#committed.get(appId)?.applyNext()) this.#committed.delete(appId)
    })
  }

  /**
   * Nothing may commit after its stream has ended, since the node sends it again. The request of a
   * client that has left goes on, so that a clean-up outlasts a timeout, unless it may block.
   */
  leave(stream: number, session?: number): void {
    for (const one of this.#uncommitted.values()) {
      const isOver =
        session === undefined || (session === one.batch.session && mayBlock(one.request))
      if (one.stream === stream && isOver) this.#cancel(one)
    }
  }

  /** The app's space was abandoned, and its slices with it. The request runs on the next one. */
  abandon(appId: string): void {
    const one = this.#uncommitted.get(appId)
    for (const byApp of [this.#uncommitted, this.#committed, this.#failures]) byApp.delete(appId)
    this.#lastSliceCounts.delete(appId)
    const queue = this.#deps.queues.activate(appId)
    if (one === undefined) return
    // The batch loses its other requests, so no later one may follow it.
    queue.add(one.stream, { ...one.batch, requests: [one.request], link: undefined })
  }

  #start(one: Uncommitted, limits: ExecutionLimits): LongInput {
    const { overlay, sliceBytes } = this.#deps
    const { key, number, bytes, counters, prefix } = one.space
    one.id = ++this.#lastId
    this.#running.set(one.id, one.batch.appId)
    return {
      id: one.id,
      appId: one.batch.appId,
      space: { key, number, bytes, counters },
      effects: overlay.effectsUnder(prefix),
      request: encodeRequest(one.request),
      protocol: one.batch.protocol,
      batchId: one.batch.id,
      isWatching: this.#isWatching(one),
      nowMs: one.nowMs,
      removedMembers: one.removedMembers,
      limits,
      sliceBytes,
    }
  }

  #receive(result: LongResult): void {
    this.#running.delete(result.id)
    const one = this.#uncommitted.values().find(({ id }) => id === result.id)
    if (one === undefined) return
    if ('fault' in result) {
      const cause = Object.assign(new Error(result.fault.split('\n')[0]), { stack: result.fault })
      this.#deps.onFault(cause, 'Redis command', one.batch.appId)
      this.#refuse(one, errors.internal)
    } else if ('refusal' in result) this.#refuse(one, result.refusal)
    else {
      one.output = result
      one.loggedBytes = loggedBytesOf(result)
    }
  }

  #stage(one: Uncommitted, output: LongOutput): void {
    const { answers, spaces, sliceBytes } = this.#deps
    const { stream, batch, change } = one
    // After the commit, the change is written to the log and the file once more.
    if (one.loggedBytes > reserveBytesMax && this.#spareBytes < 2 * one.loggedBytes) {
      return this.#refuse(one, errors.diskFull)
    }
    const slice = output.slices[change.count]
    if (slice !== undefined) {
      spaces.keep(one.space)
      return change.add(textOf(slice))
    }
    if (output.block !== undefined) {
      this.#commit(one, output)
      return this.#deps.addWaiter({ stream, batch, sinceMs: one.sinceMs, block: output.block })
    }
    const offset = one.answeredBytes
    const hasEffects = change.count > 0
    const text = textOf(
      hasEffects ? output.answer.slice(offset, offset + sliceBytes) : output.answer,
    )
    one.answeredBytes += text.length
    const isLast = one.answeredBytes === output.answer.byteLength
    const answer = hasEffects
      ? encodePart({ batchId: batch.id, isFirst: offset === 0, isLast, text })
      : text
    answers.bytes += text.length
    answers.add(stream, answer, hasEffects, batch.appId)
    if (isLast) this.#commit(one, output)
  }

  #commit({ batch: { appId }, change, space }: Uncommitted, output: LongOutput): void {
    const { interests, spaces, logTime } = this.#deps
    this.#uncommitted.delete(appId)
    Object.assign(space.counters, output.counters)
    if (output.isTimeLogged) logTime()
    this.#deps.answers.addEvents(output.events)
    if (change.count === 0) return
    change.commit()
    this.#lastSliceCounts.set(appId, change.count)
    this.#committed.set(appId, change)
    space.bytes = output.usedBytes
    spaces.touch(space)
    for (const database of output.changedDatabases) interests.changed(appId, database)
    for (const keys = new Reader(textOf(output.changedKeys)); keys.hasMore;) {
      interests.changed(appId, keys.field())
    }
  }

  #refuse(one: Uncommitted, reply: Bytes): void {
    this.#cancel(one)
    const answer = { id: one.batch.id, isWatching: this.#isWatching(one), replies: [reply] }
    this.#deps.answers.add(
      one.stream,
      encodeAnswer({ ...answer, publications: [], retry: [] }),
      false,
    )
  }

  #cancel({ batch: { appId }, change }: Uncommitted): void {
    change.discard()
    this.#uncommitted.delete(appId)
    this.#deps.queues.activate(appId)
  }

  #isWatching({ stream, batch }: LongRequest): boolean {
    return this.#deps.interests.watchOf(stream, batch.session) !== undefined
  }

  /** A damaged row stops only its app, which must not see half of a change. */
  #contain(appId: string, run: () => void): void {
    try {
      run()
    } catch (cause) {
      this.#committed.delete(appId)
      this.#failures.set(appId, replyToFailure(cause, this.#deps.onFault, 'Redis command', appId))
    }
  }
}

function loggedBytesOf({ slices, answer }: LongOutput): number {
  if (slices.length === 0) return 0
  return slices.reduce((sum, slice) => sum + slice.byteLength, answer.byteLength)
}

function textOf(buffer: ArrayBuffer): Bytes {
  return fromBuffer(new Uint8Array(buffer))
}
