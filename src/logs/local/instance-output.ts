/** What `output.ts` knows of one instance: its calls, its unfinished lines, and those held back. */
import type { FnSpec } from '../../exec/driver.ts'
import type { NewLine } from './block.ts'
import { LineSplitter } from './lines.ts'
import { type LineOrigin, type LogSource, noticeText, type Stream } from './log-line.ts'

/** Gets each kept line of one instance, and returns at once. Its bytes are valid until then. */
export type LineCopy = (line: NewLine) => void

/** What the log needs to know of an instance or another process. */
export type OutputSource = LogSource &
  LineOrigin &
  Partial<Pick<FnSpec, 'image' | 'volume' | 'isService' | 'nodeRange'>>

export const recordSeparator = 0x1e
const unitSeparator = 0x1f
const callIdLength = 26
export const prefixLength = callIdLength + 2
/** How many finished calls are remembered, because their lines may still be in the pipe. */
const recentCallsMax = 64
/** A server logs a request just after its response. What it prints later is its own work. */
const afterCallMs = 1000
const earlyLinesMax = 20
const earlyLineBytesMax = 1024
/** How much output of a trial start waits in memory for its result. */
const trialBytesMax = 2 ** 20
/** What a line counts towards the limit of its call, besides its text. */
export const lineCostBytes = 12

const encoder = new TextEncoder()
const latin1 = new TextDecoder('latin1')

/** The state of one stream of an instance. */
export interface StreamState {
  readonly stream: Stream
  readonly lines: LineSplitter
  /** The call of the last piece, which pieces of the same line share. */
  callId: string
  isPrefixed: boolean
  /** The current call when the unfinished line began. */
  begunIn: string | undefined
}

export class InstanceOutput {
  readonly id: string
  /** Has no function id while the instance's function is unknown. */
  source: LogSource
  origin: LineOrigin = {}
  isService = false
  copy: LineCopy | undefined
  /** The paths of its volume. Undefined for an image, which may bring its own /data or /app. */
  mounted: readonly string[] | undefined
  hintedCallId: string | undefined
  /** Its JavaScript runs on the embedded runtime, and its log has not yet pointed to Node. */
  mayHintAtNode = false
  readonly stdout: StreamState
  readonly stderr: StreamState
  /** Ids of the running calls, oldest first. */
  readonly running: string[] = []
  readonly #recent: string[] = []
  #recentNext = 0
  lastCallId = ''
  /** When the last call of a service ended, on the monotonic clock. */
  lastEndMs = 0
  /** The last call began while another was running. */
  hasOverlap = false
  /** The last lines from while the function was unknown. */
  readonly earlyLines: NewLine[] = []
  #earlyBytes = 0
  isTrial = false
  /** The output of running and recent calls so far. */
  readonly #callBytes = new Map<string, number>()
  /** Reading is throttled until this time, on the monotonic clock. */
  throttledUntilMs = 0

  constructor(
    id: string,
    source: LogSource,
    receive: (
      instance: InstanceOutput,
      state: StreamState,
      bytes: Uint8Array,
      isContinued: boolean,
    ) => void,
  ) {
    this.id = id
    this.source = source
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

  describeAs({ process, version, isService = false, image, nodeRange }: OutputSource): void {
    this.origin = { process, version }
    this.isService = isService
    this.mayHintAtNode = image?.startsWith('bundle:') === true && nodeRange === undefined
  }

  lineOf(callId: string, stream: Stream, timeMs: number, bytes: Uint8Array): NewLine {
    const { process, version } = this.origin
    return { process, version, callId, stream, timeMs, bytes }
  }

  begin(callId: string): void {
    this.hasOverlap = this.running.length > 0
    this.running.push(callId)
    this.lastCallId = callId
  }

  end(callId: string): void {
    const { running } = this
    // `splice` allocates, and calls mostly end in about the order in which they began.
    let at = running.indexOf(callId)
    if (at === -1) return
    for (; at > 0; at--) running[at] = running[at - 1] ?? ''
    running.shift()
    this.#recent[this.#recentNext] = callId
    this.#recentNext = (this.#recentNext + 1) % recentCallsMax
  }

  holdBack(line: NewLine): void {
    const { earlyLines, isTrial } = this
    const bytes = Uint8Array.from(line.bytes.subarray(0, isTrial ? undefined : earlyLineBytesMax))
    earlyLines.push({ ...line, bytes })
    if (!isTrial) {
      if (earlyLines.length > earlyLinesMax) earlyLines.shift()
      return
    }
    this.#earlyBytes += lineCostBytes + bytes.length
    if (this.#earlyBytes <= trialBytesMax) return
    // The cause of a failure is near the beginning or the end.
    const third = Math.floor(earlyLines.length / 3)
    const notice = encoder.encode(noticeText('a part of this long output is discarded'))
    earlyLines.splice(third, third + 1, { ...line, bytes: notice })
    this.#earlyBytes = earlyLines.reduce((sum, one) => sum + lineCostBytes + one.bytes.length, 0)
  }

  expireLastCall(nowMs: number): void {
    const isIdleService = this.isService && this.running.length === 0
    if (isIdleService && nowMs - this.lastEndMs > afterCallMs) this.lastCallId = ''
  }

  get currentCallId(): string {
    return this.running.at(-1) ?? this.lastCallId
  }

  knows(callId: string): boolean {
    return this.running.includes(callId) || this.#recent.includes(callId)
  }

  bytesOf(callId: string): number {
    return this.#callBytes.get(callId) ?? 0
  }

  /** Adds to the output of a call, and returns its total. */
  count(callId: string, bytes: number): number {
    const total = this.bytesOf(callId) + bytes
    this.#callBytes.set(callId, total)
    if (this.#callBytes.size > 2 * this.running.length + 8 * recentCallsMax) {
      const known = new Set([...this.running, ...this.#recent, this.lastCallId, callId])
      for (const id of this.#callBytes.keys()) if (!known.has(id)) this.#callBytes.delete(id)
    }
    return total
  }

  /** The call that the unfinished line belongs to, `undefined` when there is no such line. */
  unfinishedOf(state: StreamState): string | undefined {
    const bytes = state.lines.unfinished
    if (bytes === undefined) return undefined
    if (state.lines.isContinued) return state.callId
    return prefixOf(bytes, this) ?? state.begunIn
  }
}

/** The call id in a line's prefix, if that call belongs to the instance. */
export function prefixOf(line: Uint8Array, instance: InstanceOutput): string | undefined {
  if (line[0] !== recordSeparator || line[prefixLength - 1] !== unitSeparator) return undefined
  const callId = latin1.decode(line.subarray(1, prefixLength - 1))
  return instance.knows(callId) ? callId : undefined
}
