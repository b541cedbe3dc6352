/**
 * Captures what instances write, line by line, and attributes each line to a call.
 *
 * fnd's runtime starts each line with `\x1e<call id>\x1f`. The prefix is trusted only if that call
 * runs, or ran recently, on the same instance, so a function cannot write to another's log. Any
 * other line belongs to the instance's newest running call, or to its last call when it is idle,
 * or to no call before the first. An idle service keeps its last call only for a moment.
 *
 * No instance can flood fnd: lines are cut, storage is bounded (see `LogStore`), and each instance
 * is read at about 10 MB/s once it has used up a burst, by holding back the promise of `output`.
 *
 * The output of a function's call is limited too, and its last line ends with it. Neither holds for
 * a service, which also prints between its requests and beside them.
 */

import { scannedLengthMax } from '../../base/exception-line.ts'
import type { Logger } from '../../base/log.ts'
import type { Clock } from '../../base/time/clock.ts'
import type { OutputSink } from '../../exec/driver.ts'
import { withoutPreloadFrames } from '../../exec/service/frames.ts'
import type { Exceptions } from '../exceptions/exceptions.ts'
import { volumeHintFor } from '../exceptions/refused-write.ts'
import { isLoggedError, nodeHintFor } from '../exceptions/runtime-gaps.ts'
import type { NewLine } from './block.ts'
import { Followers } from './follow.ts'
import {
  InstanceOutput,
  type LineCopy,
  lineCostBytes,
  type OutputSource,
  prefixLength,
  prefixOf,
  recordSeparator,
  type StreamState,
} from './instance-output.ts'
import {
  type LogFilter,
  type LogLine,
  type LogSource,
  lineMatcher,
  matchesSource,
  noticeText,
  type Stream,
  sourceOf,
} from './log-line.ts'
import { LogStore, type StoreStats } from './log-store.ts'
import type { DiskOptions } from './writer.ts'

export interface CallOutputOptions {
  readonly limits: { readonly callLogBytesMax: number; readonly logBytesMax: number }
  readonly clock: Clock
  /** Gets each kept line at debug level, marked `user_log`. */
  readonly logger?: Logger
  /** Without it, output is kept only in memory. */
  readonly disk?: DiskOptions
  readonly exceptions?: Pick<Exceptions, 'read'>
}

export interface OutputStats extends StoreStats {
  readonly linesTotal: number
  readonly discardedBytesTotal: number
  readonly followers: number
}

const closedInstancesMax = 256

const bytesPerMs = 10_000
const allBytesPerMs = 50_000
const burstMs = 100
/** Splitting may use a tenth of a flooding instance's time, counted up to a limit per chunk. */
const spentFactor = 9
const spentMsMax = 20

const decoder = new TextDecoder('utf-8', { ignoreBOM: true })
const encoder = new TextEncoder()
export class CallOutput implements OutputSink {
  readonly #clock: Clock
  readonly #logger: Logger | undefined
  readonly #exceptions: CallOutputOptions['exceptions']
  readonly store: LogStore
  readonly followers = new Followers()
  readonly #callBytesMax: number
  readonly #instances = new Map<string, InstanceOutput>()
  /** Instances that have exited, oldest first; kept a while for their last lines. */
  readonly #closed = new Set<string>()
  #nowMs = 0
  #throttledUntilMs = 0
  #linesTotal = 0
  #discardedBytesTotal = 0

  constructor(options: CallOutputOptions) {
    this.#clock = options.clock
    this.#logger = options.logger
    this.#exceptions = options.exceptions
    const { callLogBytesMax, logBytesMax } = options.limits
    // One call never takes more than a part of the memory, so that it cannot evict its own start.
    this.#callBytesMax = Math.min(callLogBytesMax, Math.floor(logBytesMax / 8))
    this.store = new LogStore(logBytesMax, options.clock, options.disk)
  }

  get stats(): OutputStats {
    return {
      ...this.store.stats,
      linesTotal: this.#linesTotal,
      discardedBytesTotal: this.#discardedBytesTotal,
      followers: this.followers.count,
    }
  }

  /**
   * Must be called before the instance starts, so that its first lines have a function. `copy`
   * also gets every line that is stored.
   */
  open(instanceId: string, source: OutputSource, copy?: LineCopy): void {
    const instance = this.#getOrCreate(instanceId, sourceOf(source))
    instance.describeAs(source)
    instance.copy = copy
    if (source.image?.startsWith('bundle:')) instance.mounted = source.volume?.paths ?? []
  }

  /** Holds back the output of a trial start. Closing stores it only if the start `hasFailed`. */
  openTrial(instanceId: string, source: OutputSource, hasFailed: () => boolean): Disposable {
    const trial = { ...source, process: 'trial' }
    const instance = this.#getOrCreate(instanceId, sourceOf({}))
    instance.describeAs(trial)
    instance.isTrial = true
    return {
      [Symbol.dispose]: () => {
        if (hasFailed()) this.open(instanceId, trial)
        this.close(instanceId)
        instance.earlyLines.length = 0
      },
    }
  }

  /** A call begins on the instance. On the invoke path: two lookups, nothing allocated. */
  begin(instanceId: string, fnId: string, callId: string): void {
    const instance = this.#instances.get(instanceId)
    if (instance !== undefined && instance.source.fnId === fnId) instance.begin(callId)
    else this.#getOrCreate(instanceId, sourceOf({ fnId })).begin(callId)
  }

  end(instanceId: string, callId: string): void {
    const instance = this.#instances.get(instanceId)
    instance?.end(callId)
    if (instance?.isService) instance.lastEndMs = this.#clock.monotonicMs()
  }

  /** Flushes the unfinished lines of an instance that has exited. Idempotent. */
  close(instanceId: string): void {
    const instance = this.#instances.get(instanceId)
    if (instance === undefined) return
    this.#nowMs = this.#clock.nowMs()
    instance.stdout.lines.flush()
    instance.stderr.lines.flush()
    this.#retire(instanceId)
  }

  /** Adds a line of fnd's own. No limit drops it, and it is not joined to an unfinished line. */
  note(instanceId: string, text: string, callId?: string): void {
    const instance = this.#instances.get(instanceId) ?? this.#trackUnknown(instanceId)
    instance.expireLastCall(this.#clock.monotonicMs())
    const bytes = encoder.encode(`fnd: ${text}`)
    const owner = callId ?? instance.currentCallId
    const line = instance.lineOf(owner, 'stderr', this.#clock.nowMs(), bytes)
    this.#exceptions?.read(instanceId, '', bytes)
    this.#linesTotal += 1
    if (instance.source.fnId === '') instance.holdBack(line)
    else this.#publish(instance, line)
  }

  /** If this returns a promise, the reader must wait for it (backpressure). */
  output(instanceId: string, stream: Stream, chunk: Uint8Array): void | Promise<void> {
    const instance = this.#instances.get(instanceId) ?? this.#trackUnknown(instanceId)
    const state = stream === 'stdout' ? instance.stdout : instance.stderr
    const startMs = this.#clock.monotonicMs()
    this.#nowMs = this.#clock.nowMs()
    instance.expireLastCall(startMs)
    this.#flushPreviousCall(instance, state)
    if (this.#canSkip(instance, state, chunk)) {
      this.#discardedBytesTotal += chunk.length
      state.callId = instance.currentCallId
      state.isPrefixed = false
      state.lines.discard(chunk)
    } else {
      state.lines.push(chunk)
    }
    if (state.lines.unfinished === undefined) state.begunIn = undefined
    else state.begunIn ??= instance.currentCallId
    return this.#throttle(instance, chunk.length, startMs)
  }

  /**
   * The matching lines of the filter's call that have no newline yet. `undefined` unless the call
   * runs or ran recently.
   */
  unfinished(filter: LogFilter): LogLine[] | undefined {
    const { callId } = filter
    if (callId === undefined) return undefined
    const instances = [...this.#instances.values()].filter(
      instance => matchesSource(filter, instance.source) && instance.knows(callId),
    )
    if (instances.length === 0) return undefined
    return instances.flatMap(one => this.#unfinishedOf(one, callId)).filter(lineMatcher(filter))
  }

  #getOrCreate(instanceId: string, source: LogSource): InstanceOutput {
    this.#closed.delete(instanceId)
    const known = this.#instances.get(instanceId)
    if (known === undefined) {
      const instance = new InstanceOutput(instanceId, source, this.#receive)
      this.#instances.set(instanceId, instance)
      return instance
    }
    if (known.source.fnId === '') {
      known.source = source
      for (const line of known.earlyLines.splice(0)) this.#publish(known, line)
    }
    return known
  }

  /** Tracks an instance that was never opened or exited long ago, so its function is unknown. */
  #trackUnknown(instanceId: string): InstanceOutput {
    const instance = new InstanceOutput(instanceId, sourceOf({}), this.#receive)
    this.#instances.set(instanceId, instance)
    this.#retire(instanceId)
    return instance
  }

  #retire(instanceId: string): void {
    this.#closed.add(instanceId)
    if (this.#closed.size <= closedInstancesMax) return
    const [oldest] = this.#closed
    if (oldest === undefined) return
    this.#closed.delete(oldest)
    this.#instances.delete(oldest)
  }

  /**
   * A program that prints without a newline leaves a line open when its call finishes. The next
   * call's output must not be joined to it. A prefixed line is left for its runtime to finish.
   */
  #flushPreviousCall(instance: InstanceOutput, state: StreamState): void {
    const bytes = state.lines.unfinished
    if (bytes === undefined || instance.isService) return
    const { isContinued } = state.lines
    if (isContinued ? state.isPrefixed : bytes[0] === recordSeparator) return
    const owner = isContinued ? state.callId : (state.begunIn ?? '')
    if (owner === instance.currentCallId || instance.running.includes(owner)) return
    state.lines.flush()
  }

  /** Whether all lines of the chunk would be discarded, so that splitting it can be skipped. */
  #canSkip(instance: InstanceOutput, state: StreamState, chunk: Uint8Array): boolean {
    if (!this.#isFull(instance, instance.currentCallId)) return false
    const { unfinished, isContinued } = state.lines
    // An unfinished prefix may turn out to name another call.
    if (!isContinued && unfinished?.[0] === recordSeparator) return false
    const owner = isContinued ? state.callId : (state.begunIn ?? instance.currentCallId)
    if (!this.#isFull(instance, owner)) return false
    return chunk.indexOf(recordSeparator) === -1
  }

  readonly #receive = (
    instance: InstanceOutput,
    state: StreamState,
    bytes: Uint8Array,
    isContinued: boolean,
  ): void => {
    let text = bytes
    if (!isContinued) {
      const named = prefixOf(bytes, instance)
      state.isPrefixed = named !== undefined
      state.callId = named ?? state.begunIn ?? instance.currentCallId
      if (named !== undefined) text = bytes.subarray(prefixLength)
      if (state.stream === 'stderr') {
        const isCertain = state.isPrefixed || !instance.hasOverlap
        this.#exceptions?.read(instance.id, isCertain ? state.callId : '', text)
      }
    }
    state.begunIn = undefined
    const kept = withoutPreloadFrames(text)
    if (kept !== undefined) this.#keep(instance, state, kept)
    if (state.stream === 'stderr' || isLoggedError(text)) this.#addHints(instance, state, text)
  }

  #addHints(instance: InstanceOutput, state: StreamState, bytes: Uint8Array): void {
    if (instance.mounted === undefined && !instance.mayHintAtNode) return
    const line = decoder.decode(bytes.subarray(0, scannedLengthMax))
    if (state.stream === 'stderr') this.#hintAtVolume(instance, state, line)
    if (instance.mayHintAtNode) this.#hintAtNode(instance, state, line)
  }

  #hintAtVolume(instance: InstanceOutput, state: StreamState, line: string): void {
    if (instance.mounted === undefined || instance.hintedCallId === state.callId) return
    const hint = volumeHintFor(line, instance.mounted)
    if (hint === undefined) return
    instance.hintedCallId = state.callId
    this.#keep(instance, state, encoder.encode(hint))
  }

  #hintAtNode(instance: InstanceOutput, state: StreamState, line: string): void {
    const hint = nodeHintFor(line)
    if (hint === undefined) return
    instance.mayHintAtNode = false
    this.#keep(instance, state, encoder.encode(hint))
  }

  #isFull(instance: InstanceOutput, callId: string): boolean {
    return instance.bytesOf(callId) > this.#callBytesMax
  }

  #keep(instance: InstanceOutput, { callId, stream }: StreamState, bytes: Uint8Array): void {
    const line = instance.lineOf(callId, stream, this.#nowMs, bytes)
    this.#linesTotal += 1
    if (instance.source.fnId === '') {
      this.#discardedBytesTotal += bytes.length
      return instance.holdBack(line)
    }
    const cost = lineCostBytes + bytes.length
    // Output outside any call has no end to be cut at.
    const total = instance.isService || callId === '' ? 0 : instance.count(callId, cost)
    const bytesMax = this.#callBytesMax
    if (total <= bytesMax) return this.#publish(instance, line)
    this.#discardedBytesTotal += bytes.length
    if (total - cost > bytesMax) return
    const text = noticeText(`more than ${bytesMax} bytes of output, the rest is discarded`)
    this.#publish(instance, { ...line, bytes: encoder.encode(text) })
  }

  #publish({ source, origin, copy }: InstanceOutput, line: NewLine): void {
    const number = this.store.append(source, line)
    copy?.(line)
    const isEchoed = this.#logger?.isLevelEnabled('debug') === true
    if (!isEchoed && !this.followers.has(source)) return
    const { callId, stream, timeMs } = line
    const text = decoder.decode(line.bytes)
    this.followers.publish({ ...source, ...origin, callId, timeMs, stream, text, number })
    if (isEchoed) {
      this.#logger?.debug({ user_log: true, fn_id: source.fnId, call_id: callId, stream }, text)
    }
  }

  #unfinishedOf(instance: InstanceOutput, callId: string): LogLine[] {
    if (this.#isFull(instance, callId)) return []
    return [instance.stdout, instance.stderr].flatMap(state => {
      const bytes = state.lines.unfinished
      if (bytes === undefined || instance.unfinishedOf(state) !== callId) return []
      const isNamed = !state.lines.isContinued && prefixOf(bytes, instance) !== undefined
      const text = decoder.decode(isNamed ? bytes.subarray(prefixLength) : bytes)
      const timeMs = this.#clock.nowMs()
      const { source, origin } = instance
      return [{ ...source, ...origin, callId, timeMs, stream: state.stream, text, number: 0 }]
    })
  }

  /**
   * A leaky bucket of 10 MB/s for each instance, charged for all bytes read and for the CPU time of
   * splitting them. Throttled instances share 50 MB/s, so that many cannot starve the event loop.
   */
  #throttle(instance: InstanceOutput, bytes: number, startMs: number): Promise<void> | undefined {
    const nowMs = this.#clock.monotonicMs()
    const spentMs = Math.min(nowMs - startMs, spentMsMax)
    const costMs = Math.max(bytes / bytesPerMs, spentMs * spentFactor)
    instance.throttledUntilMs = Math.max(instance.throttledUntilMs, nowMs - burstMs) + costMs
    let waitMs = instance.throttledUntilMs - nowMs
    if (waitMs < 1) return undefined
    this.#throttledUntilMs = Math.max(this.#throttledUntilMs, nowMs) + bytes / allBytesPerMs
    waitMs = Math.max(waitMs, this.#throttledUntilMs - nowMs)
    return new Promise(resolve => setTimeout(resolve, waitMs))
  }
}
