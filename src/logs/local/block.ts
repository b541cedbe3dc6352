/**
 * Consecutive lines of one function, in the same bytes in memory and on disk. Pure.
 *
 * Block: u32 magic · u32 CRC-32 of the rest · u32 length of the block · f64 first and f64 last line
 * number · u8 1 for a notice · u16 length of the names · `app/function` · records.
 * Record: u32 length of the text × 2 + (1 for stderr) · f64 number · f64 time · u8 length of the
 * call id · u8 length of the process name · u32 version, or 0 · the call id · the process name ·
 * the text.
 *
 * Releases up to 0.6.0 wrote another magic, and records without the process and the version.
 */
import type { LineOrigin, LogSource, Stream } from './log-line.ts'

const magic = 0x324c_4efe
const olderMagic = 0x314c_4efe
const at = { sum: 4, length: 8, first: 12, last: 20, isNotice: 28, namesLength: 29, names: 31 }
const inRecord = { number: 4, time: 12, callIdLength: 20, processLength: 21, version: 22 }
const recordHeadBytes = 26
const olderRecordHeadBytes = 21
const processLengthMax = 255
/** Memory of a block's objects, rounded up. */
const overheadBytes = 512

export interface NewLine extends LineOrigin {
  readonly callId: string
  readonly stream: Stream
  readonly timeMs: number
  readonly bytes: Uint8Array
}

export class Block {
  first = 0
  last = 0
  lines = 0
  lastMs = 0
  lastCallId = ''
  #buffer: Buffer
  #used: number
  #summedBytes = 0

  /** A notice reports missing lines, so a search returns it whatever text it looks for. */
  constructor({ appName, fnName }: LogSource, isNotice = false) {
    const names = `${appName}/${fnName}`
    this.#used = at.names + Buffer.byteLength(names)
    this.#buffer = Buffer.allocUnsafeSlow(this.#used + 256)
    this.#buffer.writeUInt32LE(magic, 0)
    this.#buffer[at.isNotice] = isNotice ? 1 : 0
    this.#buffer.writeUInt16LE(this.#buffer.write(names, at.names), at.namesLength)
  }

  get length(): number {
    return this.#used
  }

  get heldBytes(): number {
    return overheadBytes + this.#buffer.length
  }

  /** Whether the line can be added without exceeding `bytesMax`. */
  fits({ callId, process = '', bytes }: NewLine, bytesMax: number): boolean {
    return this.#used + recordHeadBytes + callId.length + process.length + bytes.length <= bytesMax
  }

  append(line: NewLine, number: number, bytesMax: number): void {
    const { callId, process = '', version = 0, stream, timeMs, bytes } = line
    const start = this.#used
    const processAt = start + recordHeadBytes + callId.length
    const processLength = Math.min(process.length, processLengthMax)
    const textAt = processAt + processLength
    const end = textAt + bytes.length
    if (end > this.#buffer.length) {
      const grown = Buffer.allocUnsafeSlow(Math.max(end, Math.min(end * 2, bytesMax)))
      this.#buffer.copy(grown, 0, 0, start)
      this.#buffer = grown
    }
    const buffer = this.#buffer
    buffer.writeUInt32LE(bytes.length * 2 + (stream === 'stderr' ? 1 : 0), start)
    buffer.writeDoubleLE(number, start + inRecord.number)
    buffer.writeDoubleLE(timeMs, start + inRecord.time)
    buffer[start + inRecord.callIdLength] = callId.length
    buffer[start + inRecord.processLength] = processLength
    buffer.writeUInt32LE(version, start + inRecord.version)
    buffer.write(callId, start + recordHeadBytes, 'latin1')
    if (processLength > 0) buffer.write(process, processAt, processLength, 'latin1')
    buffer.set(bytes, textAt)
    this.#used = end
    if (this.lines === 0) this.first = number
    this.last = number
    this.lastMs = timeMs
    this.lastCallId = callId
    this.lines += 1
  }

  /** The block as it is now; valid until the next `append`. */
  bytes(): Buffer {
    const bytes = this.#buffer.subarray(0, this.#used)
    if (this.#summedBytes === bytes.length) return bytes
    this.#summedBytes = bytes.length
    bytes.writeUInt32LE(bytes.length, at.length)
    bytes.writeDoubleLE(this.first, at.first)
    bytes.writeDoubleLE(this.last, at.last)
    bytes.writeUInt32LE(Bun.hash.crc32(bytes.subarray(at.length)), at.sum)
    return bytes
  }
}

/** The offset of each block, and that at which the blocks end: before a torn tail, if any. */
export function blockOffsets(bytes: Buffer): { readonly starts: number[]; readonly end: number } {
  const starts: number[] = []
  let end = 0
  while (end + at.names <= bytes.length) {
    const found = bytes.readUInt32LE(end)
    if (found !== magic && found !== olderMagic) break
    const length = bytes.readUInt32LE(end + at.length)
    if (length < at.names || end + length > bytes.length) break
    starts.push(end)
    end += length
  }
  return { starts, end }
}

/** Reads blocks in place. One object serves all blocks and records, so that none allocates. */
export class BlockReader {
  readonly #bytes: Buffer
  #start = 0
  #end = 0
  #record = 0
  #recordEnd = 0
  #isOlder = false

  constructor(bytes: Buffer) {
    this.#bytes = bytes
  }

  /** `start` is one of `blockOffsets`. */
  open(start: number): void {
    this.#start = start
    this.#end = start + this.#bytes.readUInt32LE(start + at.length)
    this.#recordEnd = this.#namesEnd
    this.#isOlder = this.#bytes.readUInt32LE(start) === olderMagic
  }

  get block(): Buffer {
    return this.#bytes.subarray(this.#start, this.#end)
  }

  get first(): number {
    return this.#bytes.readDoubleLE(this.#start + at.first)
  }

  get last(): number {
    return this.#bytes.readDoubleLE(this.#start + at.last)
  }

  get isNotice(): boolean {
    return this.#bytes[this.#start + at.isNotice] === 1
  }

  get isIntact(): boolean {
    const sum = Bun.hash.crc32(this.#bytes.subarray(this.#start + at.length, this.#end))
    return sum === this.#bytes.readUInt32LE(this.#start + at.sum)
  }

  get names(): Pick<LogSource, 'appName' | 'fnName'> {
    const names = this.#bytes.toString('utf8', this.#start + at.names, this.#namesEnd)
    const slash = names.indexOf('/')
    return { appName: names.slice(0, slash), fnName: names.slice(slash + 1) }
  }

  /** Moves to the next record of an intact block; false at its end. */
  next(): boolean {
    this.#record = this.#recordEnd
    if (this.#record >= this.#end) return false
    this.#recordEnd = this.#textAt + (this.#bytes.readUInt32LE(this.#record) >>> 1)
    return true
  }

  get stream(): Stream {
    return this.#bytes.readUInt32LE(this.#record) % 2 === 1 ? 'stderr' : 'stdout'
  }

  get number(): number {
    return this.#bytes.readDoubleLE(this.#record + inRecord.number)
  }

  get timeMs(): number {
    return this.#bytes.readDoubleLE(this.#record + inRecord.time)
  }

  get callId(): string {
    return this.#bytes.toString('latin1', this.#callIdAt, this.#processAt)
  }

  get process(): string | undefined {
    return this.#bytes.toString('latin1', this.#processAt, this.#textAt) || undefined
  }

  get version(): number | undefined {
    if (this.#isOlder) return undefined
    return this.#bytes.readUInt32LE(this.#record + inRecord.version) || undefined
  }

  get text(): string {
    return this.#bytes.toString('utf8', this.#textAt, this.#recordEnd)
  }

  get #namesEnd(): number {
    return this.#start + at.names + this.#bytes.readUInt16LE(this.#start + at.namesLength)
  }

  get #callIdAt(): number {
    return this.#record + (this.#isOlder ? olderRecordHeadBytes : recordHeadBytes)
  }

  get #processAt(): number {
    return this.#callIdAt + (this.#bytes[this.#record + inRecord.callIdLength] ?? 0)
  }

  get #textAt(): number {
    if (this.#isOlder) return this.#processAt
    return this.#processAt + (this.#bytes[this.#record + inRecord.processLength] ?? 0)
  }
}
