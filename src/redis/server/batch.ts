/** The pipelined requests that go to the leader together, and the replies between them. */
import type { Args, Bytes, Request } from '../types.ts'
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
  /** Indexes of the requests that the client did not send, and gets no reply for. */
  readonly #silent: number[] = []
  #bytes = 0

  isFull(depth: number): boolean {
    return this.requests.length >= Math.min(depth, requestsMax) || this.#bytes >= bytesMax
  }

  add(request: Request, bytes: number, isSilent = false): void {
    if (isSilent) this.#silent.push(this.requests.length)
    this.requests.push(request)
    this.#following.push('')
    this.#bytes += bytes
  }

  addReply(reply: Bytes): void {
    this.#following[this.#following.length - 1] += reply
    this.#bytes += reply.length
  }

  /** Merges the leader's replies with this node's, in the order of the commands. */
  join(replies: readonly Bytes[]): Bytes {
    let text = ''
    for (let at = 0; at < replies.length; at++) {
      if (!this.#silent.includes(at)) text += replies[at]
      text += this.#following[at]
    }
    return text
  }
}
