/** The pipelined requests that go to the leader together, and the replies between them. */

import type { Bytes } from '../../store/redis/codec.ts'
import type { Args, Request } from '../types.ts'
import { argumentOverhead } from './parser.ts'

const requestsMax = 256
const bytesMax = 256 * 1024

export function sizeOf(args: Args): number {
  let bytes = 0
  for (const arg of args) bytes += arg.length + argumentOverhead
  return bytes
}

export class Batch {
  readonly requests: Request[] = []
  /** For each request, the replies that this node gave after it. */
  readonly #following: Bytes[] = []
  /** For each request, whether the client did not send it, and gets no reply for it. */
  readonly #isSilent: boolean[] = []
  bytes = 0

  isFull(depth: number): boolean {
    return this.requests.length >= Math.min(depth, requestsMax) || this.bytes >= bytesMax
  }

  add(request: Request, bytes: number, isSilent = false): void {
    this.#isSilent.push(isSilent)
    this.requests.push(request)
    this.#following.push('')
    this.bytes += bytes
  }

  addReply(reply: Bytes): void {
    this.#following[this.#following.length - 1] += reply
    this.bytes += reply.length
  }

  /** Removes the requests that have replies, and merges those with this node's, in order. */
  takeReplies(replies: readonly Bytes[], add: (text: Bytes) => void): void {
    for (let at = 0; at < replies.length; at++) {
      if (!this.#isSilent[at]) add(replies[at] ?? '')
      add(this.#following[at] ?? '')
    }
    for (const list of [this.requests, this.#following, this.#isSilent])
      list.splice(0, replies.length)
  }
}
