/**
 * Keeps the beginning and the end of a command's output. Ruby and Java print the cause of an error
 * before its backtrace, and Python after it. Pure.
 */

const headBytesMax = 1536
const tailBytesMax = 2560
const newline = 0x0a

export class OutputExcerpt {
  #head = Buffer.alloc(0)
  #tail = Buffer.alloc(0)
  #bytesTotal = 0

  add(chunk: Uint8Array): void {
    const room = headBytesMax - this.#head.length
    if (room > 0) this.#head = Buffer.concat([this.#head, chunk.subarray(0, room)])
    const rest = chunk.subarray(room).subarray(-tailBytesMax)
    this.#tail = Buffer.concat([this.#tail, rest]).subarray(-tailBytesMax)
    this.#bytesTotal += chunk.length
  }

  /** A gap is marked, and is widened to whole lines unless those are very long. */
  bytes(): Buffer {
    if (this.#bytesTotal <= headBytesMax + tailBytesMax)
      return Buffer.concat([this.#head, this.#tail])
    const headEnd = this.#head.lastIndexOf(newline)
    const head = headEnd < headBytesMax / 2 ? this.#head : this.#head.subarray(0, headEnd)
    const tailStart = this.#tail.indexOf(newline) + 1
    const tail = tailStart > tailBytesMax / 2 ? this.#tail : this.#tail.subarray(tailStart)
    const omitted = this.#bytesTotal - head.length - tail.length
    const gap = Buffer.from(`\n[${omitted} bytes are left out here; see fnd logs]\n`)
    return Buffer.concat([head, gap, tail])
  }
}
