/**
 * Stores function output in bounded memory: `callBytesMax` for one call (then one line says that
 * it was truncated), `bytesMax` for all. At the total limit, the functions that hold the most lose
 * their oldest calls first, down to a common level, so that a noisy function cannot evict the
 * quiet ones.
 */
import { CallLog, headerBytes, type LogLine, type Stream } from './call-log.ts'

export interface LogLimits {
  readonly callBytesMax: number
  readonly bytesMax: number
}

interface FnLogs {
  readonly fnId: string
  /** Oldest first; insertion order is age. */
  readonly calls: Set<CallLog>
  heldBytes: number
}

/** Memory of one function's map entries. */
const fnOverheadBytes = 512
const encoder = new TextEncoder()

export class LogStore {
  readonly #limits: LogLimits
  readonly #fns = new Map<string, FnLogs>()
  readonly #calls = new Map<string, CallLog>()
  #heldBytes = 0
  #lastNumber: number

  /** Lines are numbered above `lastNumber`. */
  constructor(limits: LogLimits, lastNumber: number) {
    this.#lastNumber = lastNumber
    this.#limits = {
      bytesMax: limits.bytesMax,
      // One call never takes more than a part of everything, so that dropping can be gradual.
      callBytesMax: Math.min(limits.callBytesMax, Math.floor(limits.bytesMax / 8)),
    }
  }

  get heldBytes(): number {
    return this.#heldBytes
  }

  /** Number of the newest line. */
  get lastNumber(): number {
    return this.#lastNumber
  }

  /** The log of a call; `''` stands for what instances print before their first call. */
  call(callId: string, fnId: string): CallLog | undefined {
    return this.#calls.get(keyOf(callId, fnId))
  }

  callById(callId: string): CallLog | undefined {
    return this.#calls.get(callId)
  }

  isFull(callId: string, fnId: string): boolean {
    return this.call(callId, fnId)?.isFull ?? false
  }

  /** Returns what was stored: the line, the truncation notice, or nothing. */
  append(
    callId: string,
    fnId: string,
    stream: Stream,
    bytes: Uint8Array,
    timeMs: number,
  ): 'kept' | 'cut' | 'discarded' {
    const log = this.call(callId, fnId) ?? this.#open(callId, fnId)
    if (log.isFull) return 'discarded'
    this.#lastNumber += 1
    const cost = headerBytes + bytes.length
    if (callId === '') {
      // Every instance of the function adds to this log, so it keeps the newest lines.
      while (log.heldBytes + cost > this.#limits.callBytesMax && !log.isEmpty) {
        this.#hold(fnId, -log.dropOldest())
      }
    }
    const isOver = callId !== '' && log.takenBytes + cost > this.#limits.callBytesMax
    if (isOver) log.isFull = true
    const kept = isOver ? encoder.encode(this.cutText) : bytes
    const grown = log.append(kept, stream, timeMs, this.#lastNumber)
    this.#hold(fnId, grown)
    return isOver ? 'cut' : 'kept'
  }

  get cutText(): string {
    const { callBytesMax } = this.#limits
    return `----- more than ${callBytesMax} bytes of output, the rest is discarded -----`
  }

  ofCall(log: CallLog): LogLine[] {
    const lines = log.lines()
    const [first] = lines
    if (log.droppedLines === 0 || first === undefined) return lines
    const text = `----- ${log.droppedLines} earlier lines made room for newer output -----`
    return [{ ...first, stream: 'stderr', text }, ...lines]
  }

  /** The newest `lines` lines of a function, oldest first, of those numbered above `after`. */
  ofFn(fnId: string, lines: number, after = 0): LogLine[] {
    const fn = this.#fns.get(fnId)
    if (fn === undefined || lines === 0) return []
    const logs = [...fn.calls].sort((a, b) => b.lastNumber - a.lastNumber)
    let found: LogLine[] = []
    let floor = after + 1
    for (const log of logs) {
      if (log.lastNumber < floor) break
      found = found.concat(log.lines(floor - 1))
      if (found.length < lines) continue
      found.sort((a, b) => a.number - b.number)
      found = found.slice(-lines)
      floor = found[0]?.number ?? 0
    }
    return found.sort((a, b) => a.number - b.number)
  }

  forgetFn(fnId: string): void {
    const fn = this.#fns.get(fnId)
    if (fn === undefined) return
    for (const log of fn.calls) this.#calls.delete(keyOf(log.callId, fnId))
    this.#heldBytes -= fn.heldBytes
    this.#fns.delete(fnId)
  }

  #open(callId: string, fnId: string): CallLog {
    const log = new CallLog(callId, fnId)
    let fn = this.#fns.get(fnId)
    if (fn === undefined) {
      fn = { fnId, calls: new Set(), heldBytes: fnOverheadBytes }
      this.#fns.set(fnId, fn)
      this.#heldBytes += fnOverheadBytes
    }
    fn.calls.add(log)
    this.#calls.set(keyOf(callId, fnId), log)
    fn.heldBytes += log.heldBytes
    this.#heldBytes += log.heldBytes
    return log
  }

  #hold(fnId: string, bytes: number): void {
    if (bytes === 0) return
    const fn = this.#fns.get(fnId)
    if (fn !== undefined) fn.heldBytes += bytes
    this.#heldBytes += bytes
    // A sixteenth is freed at once, so that the sort below is paid once per many lines.
    if (this.#heldBytes > this.#limits.bytesMax) this.#shrinkTo((this.#limits.bytesMax * 15) / 16)
  }

  /** Finds the level that all functions fit under together, then cuts each down to it. */
  #shrinkTo(target: number): void {
    const ascending = [...this.#fns.values()].sort((a, b) => a.heldBytes - b.heldBytes)
    let left = target
    let level = 0
    for (const [index, fn] of ascending.entries()) {
      level = left / (ascending.length - index)
      if (fn.heldBytes > level) break
      left -= fn.heldBytes
    }
    for (const fn of ascending) this.#trim(fn, level)
  }

  /**
   * Drops a function's oldest lines until it holds at most `level` bytes. In one pass: each new
   * iterator of a `Set` would walk over all entries that were deleted from its front.
   */
  #trim(fn: FnLogs, level: number): void {
    const before = fn.heldBytes
    for (const log of fn.calls) {
      while (fn.heldBytes > level && !log.isEmpty) fn.heldBytes -= log.dropOldest()
      if (!log.isEmpty) break
      fn.heldBytes -= log.heldBytes
      fn.calls.delete(log)
      this.#calls.delete(keyOf(log.callId, fn.fnId))
    }
    this.#heldBytes -= before - fn.heldBytes
    if (fn.calls.size === 0) this.forgetFn(fn.fnId)
  }
}

/** Call ids are unique in the node; what comes before the first call is kept once per function. */
function keyOf(callId: string, fnId: string): string {
  return callId === '' ? `start ${fnId}` : callId
}
