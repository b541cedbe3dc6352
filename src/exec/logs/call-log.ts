/**
 * The output of one call, packed into one buffer. As objects, short lines would take five times the
 * memory.
 *
 * Record: u32 length × 2 + (1 for stderr) · u32 milliseconds since the first line · u32 number of
 * the line since the first · the bytes.
 */
export type Stream = 'stdout' | 'stderr'

export interface LogLine {
  /** `''` for output before the instance's first call. */
  readonly callId: string
  readonly fnId: string
  readonly timeMs: number
  readonly stream: Stream
  readonly text: string
  /** Orders the stored lines of a node, even across restarts; 0 for a line that is not stored. */
  readonly number: number
}

export const headerBytes = 12
/** Memory of a log's objects and map entries, rounded up. */
const overheadBytes = 512
const empty = Buffer.alloc(0)

export class CallLog {
  readonly callId: string
  readonly fnId: string
  /** The output reached the limit of a call; further lines are discarded. */
  isFull = false
  droppedLines = 0
  lastNumber = 0
  /** Size of all records so far, including those that were dropped since. */
  takenBytes = 0
  #buffer = empty
  #used = 0
  #firstMs = 0
  #firstNumber = 0

  constructor(callId: string, fnId: string) {
    this.callId = callId
    this.fnId = fnId
  }

  get heldBytes(): number {
    return overheadBytes + this.#buffer.length
  }

  get isEmpty(): boolean {
    return this.#used === 0
  }

  /** Returns by how much `heldBytes` grew. */
  append(bytes: Uint8Array, stream: Stream, timeMs: number, number: number): number {
    const at = this.#used
    const end = at + headerBytes + bytes.length
    if (at === 0) [this.#firstMs, this.#firstNumber] = [timeMs, number]
    const grown = end > this.#buffer.length ? this.#keep(0, end + (end >> 3) + 128) : 0
    this.#buffer.writeUInt32LE(bytes.length * 2 + (stream === 'stderr' ? 1 : 0), at)
    // The wall clock may step back, and a long silence may overflow the field.
    this.#buffer.writeUInt32LE(clampU32(timeMs - this.#firstMs), at + 4)
    this.#buffer.writeUInt32LE(clampU32(number - this.#firstNumber), at + 8)
    this.#buffer.set(bytes, at + headerBytes)
    this.#used = end
    this.takenBytes += end - at
    this.lastNumber = number
    return grown
  }

  /** Drops the oldest quarter, at least one line. Returns by how much `heldBytes` shrank. */
  dropOldest(): number {
    let at = 0
    for (; at < this.#used / 4; at = this.#endOf(at)) this.droppedLines += 1
    return -this.#keep(at, this.#used - at)
  }

  /** The lines numbered above `after`, oldest first. */
  lines(after = 0): LogLine[] {
    const lines: LogLine[] = []
    for (let at = 0; at < this.#used; at = this.#endOf(at)) {
      const number = this.#firstNumber + this.#buffer.readUInt32LE(at + 8)
      if (number <= after) continue
      const stream = this.#buffer.readUInt32LE(at) % 2 === 1 ? 'stderr' : 'stdout'
      const timeMs = this.#firstMs + this.#buffer.readUInt32LE(at + 4)
      const text = this.#buffer.toString('utf8', at + headerBytes, this.#endOf(at))
      lines.push({ callId: this.callId, fnId: this.fnId, timeMs, stream, text, number })
    }
    return lines
  }

  #endOf(at: number): number {
    return at + headerBytes + (this.#buffer.readUInt32LE(at) >>> 1)
  }

  /** Moves the records from offset `from` on into a new buffer. Returns the change in size. */
  #keep(from: number, size: number): number {
    const old = this.#buffer
    this.#buffer = size === 0 ? empty : Buffer.alloc(size)
    this.#used = old.copy(this.#buffer, 0, from, this.#used)
    return size - old.length
  }
}

function clampU32(value: number): number {
  return Math.min(Math.max(value, 0), 0xffff_ffff)
}
