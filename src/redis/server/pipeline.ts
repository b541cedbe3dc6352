/** A connection's requests that have no reply yet, and this node's own replies between them. */

import type { Bytes } from '../../store/redis/codec.ts'
import type { Args, Request } from '../types.ts'
import type { Output } from './output.ts'
import { argumentOverhead } from './parser.ts'

const requestsMax = 256
const bytesMax = 256 * 1024

interface Pending {
  readonly request: Request
  readonly bytes: number
  /** The client did not send it, and gets no reply for it. */
  readonly isSilent: boolean
  /** The replies that this node gave after it. */
  following: Bytes
}

export function sizeOf(args: Args): number {
  let bytes = 0
  for (const arg of args) bytes += arg.length + argumentOverhead
  return bytes
}

export class Pipeline {
  bytes = 0
  #pending: Pending[] = []
  /** The first requests are in batches that are under way. */
  #sentCount = 0

  get isEmpty(): boolean {
    return this.#pending.length === 0
  }

  get hasUnsent(): boolean {
    return this.#pending.length > this.#sentCount
  }

  /** The size of the requests that have not been sent. */
  get unsentBytes(): number {
    let bytes = 0
    for (let at = this.#sentCount; at < this.#pending.length; at++)
      bytes += this.#pending[at]?.bytes ?? 0
    return bytes
  }

  isFull(depth: number): boolean {
    return this.#pending.length >= Math.min(depth, requestsMax) || this.bytes >= bytesMax
  }

  add(request: Request, bytes: number, isSilent = false): void {
    this.#pending.push({ request, bytes, isSilent, following: '' })
    this.bytes += bytes
  }

  /** Writes a reply of this node, after those of the requests so far. */
  addReply(reply: Bytes, output: Output): void {
    const last = this.#pending.at(-1)
    if (last === undefined) return output.add(reply)
    last.following += reply
    this.bytes += reply.length
  }

  /** Returns the requests that have not been sent. */
  takeBatch(): Request[] {
    const batch: Request[] = []
    while (this.hasUnsent) batch.push((this.#pending[this.#sentCount++] as Pending).request)
    return batch
  }

  /** Ends the oldest batch, of `count` requests. Those without a reply must be sent again. */
  takeReplies(count: number, replies: readonly Bytes[], output: Output): void {
    this.#sentCount -= count
    for (const reply of replies) {
      const { bytes, isSilent, following } = this.#pending.shift() as Pending
      this.bytes -= bytes + following.length
      output.add(isSilent ? following : reply + following)
    }
  }

  clear(): void {
    this.#pending = []
    this.#sentCount = 0
    this.bytes = 0
  }
}
