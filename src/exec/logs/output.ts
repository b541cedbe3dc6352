/**
 * Captures what instances write, line by line, and attributes each line to a call.
 *
 * fnd's worker starts each line with `\x1e<call id>\x1f`. The prefix is trusted only if that call
 * runs, or ran recently, on the same instance, so a function cannot write to another's log. Any
 * other line belongs to the instance's newest running call, or to its last call when it is idle,
 * or to no call before the first.
 *
 * No instance can flood fnd: lines are cut, memory is bounded (see `LogStore`), and each instance
 * is read at about 10 MB/s once it has used up a burst, by holding back the promise of `output`.
 */
import type { Clock } from '../../base/clock.ts'
import type { Logger } from '../../base/log.ts'
import type { OutputSink } from '../driver.ts'
import type { LogLine, Stream } from './call-log.ts'
import { Followers, type LogListener } from './follow.ts'
import { LineSplitter } from './lines.ts'
import { LogStore } from './log-store.ts'

/** `bytes` are valid only during the call. */
export interface KeptLine {
  /** `''` for output before the instance's first call. */
  readonly callId: string
  readonly stream: Stream
  readonly timeMs: number
  readonly bytes: Uint8Array
}

/** Gets each kept line of one instance, and returns at once. */
export type LineCopy = (line: KeptLine) => void

export interface CallOutputOptions {
  readonly limits: { readonly callLogBytesMax: number; readonly logBytesMax: number }
  readonly clock: Clock
  /** Gets each kept line at debug level, marked `user_log`. */
  readonly logger?: Logger
}

export interface OutputStats {
  readonly heldBytes: number
  readonly linesTotal: number
  readonly discardedBytesTotal: number
  readonly followers: number
}

const recordSeparator = 0x1e
const unitSeparator = 0x1f
const callIdLength = 26
const prefixLength = callIdLength + 2
/** How many finished calls are remembered, because their lines may still be in the pipe. */
const recentCallsMax = 64
const closedInstancesMax = 256
const startLinesMax = 20
const startLineBytesMax = 1024

const bytesPerMs = 10_000
const allBytesPerMs = 50_000
const burstMs = 100
/** Splitting may use a tenth of a flooding instance's time, counted up to a limit per chunk. */
const spentFactor = 9
const spentMsMax = 20

const decoder = new TextDecoder('utf-8', { ignoreBOM: true })
const encoder = new TextEncoder()
const latin1 = new TextDecoder('latin1')

/** The state of one stream of an instance. */
interface StreamState {
  readonly stream: Stream
  readonly lines: LineSplitter
  /** The call of the last piece, which pieces of the same line share. */
  callId: string
  isPrefixed: boolean
  /** The current call when the unfinished line began. */
  begunIn: string | undefined
}

class InstanceOutput {
  fnId: string
  copy: LineCopy | undefined
  readonly stdout: StreamState
  readonly stderr: StreamState
  /** Ids of the running calls, oldest first. */
  readonly running: string[] = []
  readonly #recent: string[] = []
  #recentNext = 0
  lastCallId = ''
  /** Output before the first call. */
  startLines: LogLine[] = []
  /** Reading is throttled until this time, on the monotonic clock. */
  throttledUntilMs = 0

  constructor(
    fnId: string,
    receive: (
      instance: InstanceOutput,
      state: StreamState,
      bytes: Uint8Array,
      isContinued: boolean,
    ) => void,
  ) {
    this.fnId = fnId
    const state = (stream: Stream): StreamState => {
      const created: StreamState = {
        stream,
        lines: new LineSplitter((bytes, isContinued) => receive(this, created, bytes, isContinued)),
        callId: '',
        isPrefixed: false,
        begunIn: undefined,
      }
      return created
    }
    this.stdout = state('stdout')
    this.stderr = state('stderr')
  }

  begin(callId: string): void {
    this.running.push(callId)
    this.lastCallId = callId
    if (this.startLines.length > 0) this.startLines = []
  }

  end(callId: string): void {
    const at = this.running.indexOf(callId)
    if (at === -1) return
    // `splice` allocates, and calls mostly end in the order in which they began.
    if (at === 0) this.running.shift()
    else this.running.splice(at, 1)
    this.#recent[this.#recentNext] = callId
    this.#recentNext = (this.#recentNext + 1) % recentCallsMax
  }

  get currentCallId(): string {
    return this.running.at(-1) ?? this.lastCallId
  }

  knows(callId: string): boolean {
    return this.running.includes(callId) || this.#recent.includes(callId)
  }

  /** The call that the unfinished line belongs to, `undefined` when there is no such line. */
  unfinishedOf(state: StreamState): string | undefined {
    const bytes = state.lines.unfinished
    if (bytes === undefined) return undefined
    if (state.lines.isContinued) return state.callId
    return prefixOf(bytes, this) ?? state.begunIn
  }
}

export class CallOutput implements OutputSink {
  readonly #clock: Clock
  readonly #logger: Logger | undefined
  readonly #store: LogStore
  readonly #followers = new Followers()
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
    const { callLogBytesMax: callBytesMax, logBytesMax: bytesMax } = options.limits
    // Numbers keep rising across a restart, unless there were over a million lines per second.
    this.#store = new LogStore({ callBytesMax, bytesMax }, options.clock.nowMs() * 1000)
  }

  get stats(): OutputStats {
    return {
      heldBytes: this.#store.heldBytes,
      linesTotal: this.#linesTotal,
      discardedBytesTotal: this.#discardedBytesTotal,
      followers: this.#followers.count,
    }
  }

  /**
   * Must be called before the instance starts, so that its first lines have a function. `copy`
   * also gets every line that is stored.
   */
  open(instanceId: string, fnId: string, copy?: LineCopy): void {
    this.#getOrCreate(instanceId, fnId).copy = copy
  }

  /** A call begins on the instance. On the invoke path: two lookups, nothing allocated. */
  begin(instanceId: string, fnId: string, callId: string): void {
    const instance = this.#instances.get(instanceId)
    if (instance !== undefined && instance.fnId === fnId) instance.begin(callId)
    else this.#getOrCreate(instanceId, fnId).begin(callId)
  }

  end(instanceId: string, callId: string): void {
    this.#instances.get(instanceId)?.end(callId)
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

  /** If this returns a promise, the reader must wait for it (backpressure). */
  output(instanceId: string, stream: Stream, chunk: Uint8Array): void | Promise<void> {
    const instance = this.#instances.get(instanceId) ?? this.#trackUnknown(instanceId)
    const state = stream === 'stdout' ? instance.stdout : instance.stderr
    const startMs = this.#clock.monotonicMs()
    this.#nowMs = this.#clock.nowMs()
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

  /** `undefined`: the call is unknown, or its output was evicted by newer output. */
  ofCall(callId: string): LogLine[] | undefined {
    const log = callId === '' ? undefined : this.#store.callById(callId)
    const lines = log === undefined ? [] : this.#store.ofCall(log)
    let isKnown = log !== undefined
    for (const instance of this.#instances.values()) {
      if (!instance.knows(callId)) continue
      isKnown = true
      this.#addUnfinished(lines, instance, callId)
    }
    return isKnown ? lines : undefined
  }

  /** The newest `lines` lines of all calls of a function after number `after`, oldest first. */
  ofFn(fnId: string, lines: number, after = 0): LogLine[] {
    return this.#store.ofFn(fnId, lines, after)
  }

  /** Number of the newest stored line. */
  get lastNumber(): number {
    return this.#store.lastNumber
  }

  /** An instance's last lines, for a message about its failure to start. */
  tail(instanceId: string): LogLine[] {
    const instance = this.#instances.get(instanceId)
    if (instance === undefined) return []
    if (instance.lastCallId !== '') {
      return (this.ofCall(instance.lastCallId) ?? []).slice(-startLinesMax)
    }
    const lines = [...instance.startLines]
    this.#addUnfinished(lines, instance, '')
    return lines
  }

  /** Subscribes to a function's lines; returns an unsubscriber. Throws `too-many-followers`. */
  follow(fnId: string, listener: LogListener): () => void {
    return this.#followers.add(fnId, listener)
  }

  /** The function was deleted. */
  forgetFn(fnId: string): void {
    this.#store.forgetFn(fnId)
  }

  #getOrCreate(instanceId: string, fnId: string): InstanceOutput {
    this.#closed.delete(instanceId)
    const known = this.#instances.get(instanceId)
    if (known === undefined) {
      const instance = new InstanceOutput(fnId, this.#receive)
      this.#instances.set(instanceId, instance)
      return instance
    }
    if (known.fnId === '') this.#adopt(known, fnId)
    return known
  }

  /** Tracks an instance that was never opened or exited long ago, so its function is unknown. */
  #trackUnknown(instanceId: string): InstanceOutput {
    const instance = new InstanceOutput('', this.#receive)
    this.#instances.set(instanceId, instance)
    this.#retire(instanceId)
    return instance
  }

  /** Files the lines that an instance printed before its function was known under that function. */
  #adopt(instance: InstanceOutput, fnId: string): void {
    instance.fnId = fnId
    for (const { stream, text, timeMs } of instance.startLines) {
      this.#store.append('', fnId, stream, encoder.encode(text), timeMs)
    }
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
   * call's output must not be joined to it. A prefixed line is left for its worker to finish.
   */
  #flushPreviousCall(instance: InstanceOutput, state: StreamState): void {
    const bytes = state.lines.unfinished
    if (bytes === undefined) return
    const { isContinued } = state.lines
    if (isContinued ? state.isPrefixed : bytes[0] === recordSeparator) return
    const owner = isContinued ? state.callId : (state.begunIn ?? '')
    if (owner === instance.currentCallId || instance.running.includes(owner)) return
    state.lines.flush()
  }

  /** Whether all lines of the chunk would be discarded, so that splitting it can be skipped. */
  #canSkip(instance: InstanceOutput, state: StreamState, chunk: Uint8Array): boolean {
    if (!this.#store.isFull(instance.currentCallId, instance.fnId)) return false
    const { unfinished, isContinued } = state.lines
    // An unfinished prefix may turn out to name another call.
    if (!isContinued && unfinished?.[0] === recordSeparator) return false
    const owner = isContinued ? state.callId : (state.begunIn ?? instance.currentCallId)
    if (!this.#store.isFull(owner, instance.fnId)) return false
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
    }
    state.begunIn = undefined
    this.#keep(instance, state, text)
  }

  #keep(instance: InstanceOutput, state: StreamState, bytes: Uint8Array): void {
    const { callId, stream } = state
    const { fnId } = instance
    if (callId === '') {
      const text = decoder.decode(bytes.subarray(0, startLineBytesMax))
      instance.startLines.push({ callId, fnId, timeMs: this.#nowMs, stream, text, number: 0 })
      if (instance.startLines.length > startLinesMax) instance.startLines.shift()
    }
    const kept =
      fnId === '' ? 'discarded' : this.#store.append(callId, fnId, stream, bytes, this.#nowMs)
    this.#linesTotal += 1
    if (kept !== 'kept') this.#discardedBytesTotal += bytes.length
    if (kept === 'discarded') return
    if (instance.copy !== undefined) {
      const line = kept === 'cut' ? encoder.encode(this.#store.cutText) : bytes
      instance.copy({ callId, stream, timeMs: this.#nowMs, bytes: line })
    }
    const isEchoed = this.#logger?.isLevelEnabled('debug') === true
    if (!isEchoed && !this.#followers.has(fnId)) return
    const text = kept === 'cut' ? this.#store.cutText : decoder.decode(bytes)
    const number = this.#store.lastNumber
    this.#followers.publish({ callId, fnId, timeMs: this.#nowMs, stream, text, number })
    if (isEchoed) {
      this.#logger?.debug({ user_log: true, fn_id: fnId, call_id: callId, stream }, text)
    }
  }

  #addUnfinished(lines: LogLine[], instance: InstanceOutput, callId: string): void {
    for (const state of [instance.stdout, instance.stderr]) {
      const bytes = state.lines.unfinished
      if (bytes === undefined || instance.unfinishedOf(state) !== callId) continue
      if (this.#store.isFull(callId, instance.fnId)) continue
      const isNamed = !state.lines.isContinued && prefixOf(bytes, instance) !== undefined
      const text = decoder.decode(isNamed ? bytes.subarray(prefixLength) : bytes)
      const { fnId } = instance
      const timeMs = this.#clock.nowMs()
      lines.push({ callId, fnId, timeMs, stream: state.stream, text, number: 0 })
    }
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

/** The call id in a line's prefix, if that call belongs to the instance. */
function prefixOf(line: Uint8Array, instance: InstanceOutput): string | undefined {
  if (line[0] !== recordSeparator || line[prefixLength - 1] !== unitSeparator) return undefined
  const callId = latin1.decode(line.subarray(1, prefixLength - 1))
  return instance.knows(callId) ? callId : undefined
}
