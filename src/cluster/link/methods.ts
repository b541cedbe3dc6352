/**
 * Calls of a peer's named methods, such as a proposal or a load report. Each is one exchange with a
 * message each way: a JSON head, and bytes.
 */

import { FndError } from '../../base/errors.ts'
import type { NodeId } from '../../raft/core/types.ts'
import { type ChunkSource, wholeOrChunked } from './exchanges/flow.ts'
import type { IncomingRequest } from './exchanges/requests-in.ts'
import type { PeerRequest } from './exchanges/requests-out.ts'
import { fndErrorOf } from './failure.ts'
import { joinHead, splitHead } from './frames.ts'
import { noHandlerError } from './handlers.ts'
import type { Link } from './transport.ts'
import type { PeerHandlers } from './types.ts'

/** Limits of one peer's calls in progress; beyond the bytes, reading pauses. */
const runningMax = 1024
const runningBytesMax = 32 * 1024 * 1024

export interface MethodResponse {
  readonly head: unknown
  readonly body: Uint8Array
}

export class MethodCall implements PeerRequest {
  readonly requestHead = ''
  readonly message: Uint8Array
  readonly #response = Promise.withResolvers<MethodResponse>()
  readonly response = this.#response.promise

  constructor(method: string, head: unknown, body: Uint8Array | undefined) {
    this.message = joinHead({ method, head }, body)
  }

  get requestBody(): Uint8Array | ChunkSource {
    return wholeOrChunked(this.message)
  }

  onPeerResponse(_head: Buffer, body: Uint8Array | ReadableStream<Uint8Array>): void {
    if (body instanceof Uint8Array) this.onMessage(body)
    else bytesOf(body).then(bytes => this.onMessage(bytes), this.#response.reject)
  }

  onMessage(message: Uint8Array): void {
    const response = splitHead(message)
    if (response !== undefined) this.#response.resolve(response)
    else this.onPeerFinished(new FndError('peer-outcome-unknown', { detail: 'malformed response' }))
  }

  onPeerFinished(error: FndError | undefined): void {
    if (error !== undefined) this.#response.reject(error)
  }
}

async function bytesOf(stream: ReadableStream<Uint8Array>): Promise<Uint8Array> {
  return Buffer.concat(await Array.fromAsync(stream))
}

export interface MethodServerDeps {
  readonly from: NodeId
  readonly handlers: PeerHandlers
  /** A handler failed with something other than an `FndError`. */
  readonly onBug: (error: unknown) => void
}

export interface MethodRequest extends Pick<IncomingRequest, 'body'> {
  tryStart(): boolean
  respond(head: '', message: Uint8Array): void
  fail(error: FndError): void
}

/** Starts the calls of one connection in the order in which they were sent. */
export class MethodServer {
  readonly #deps: MethodServerDeps
  readonly #link: Link
  /** A call whose message is still arriving, and the calls behind it. */
  readonly #arriving: MethodRequest[] = []
  #running = 0
  #runningBytes = 0

  constructor(deps: MethodServerDeps, link: Link) {
    this.#deps = deps
    this.#link = link
  }

  serve(request: MethodRequest): void {
    if (this.#running + this.#arriving.length >= runningMax) {
      request.fail(new FndError('write-overload'))
    } else if (this.#arriving.length === 0 && request.body instanceof Uint8Array) {
      void this.#run(request, request.body)
    } else {
      this.#arriving.push(request)
      if (this.#arriving.length === 1) void this.#readInOrder()
    }
  }

  async #readInOrder(): Promise<void> {
    for (let request = this.#arriving[0]; request !== undefined; request = this.#arriving[0]) {
      const body = request.body ?? new Uint8Array(0)
      try {
        if (request.tryStart()) {
          void this.#run(request, body instanceof Uint8Array ? body : await bytesOf(body))
        }
      } catch (error) {
        request.fail(fndErrorOf(error, this.#deps.onBug))
      }
      this.#arriving.shift()
    }
  }

  async #run(request: MethodRequest, bytes: Uint8Array): Promise<void> {
    const { handlers, from, onBug } = this.#deps
    const { calls } = handlers
    const message = splitHead(bytes)
    const { method, head } = Object(message?.head)
    if (message === undefined || typeof method !== 'string') {
      return this.#link.reject('a malformed request')
    }
    const { length } = bytes
    this.#running += 1
    this.#runningBytes += length
    if (this.#runningBytes > runningBytesMax) this.throttle()
    try {
      const handler = Object.hasOwn(calls, method) ? calls[method] : undefined
      if (handler === undefined) throw noHandlerError(handlers, method)
      const response = await handler({ from, method, head }, message.body)
      request.respond('', joinHead(response.head, response.body))
    } catch (error) {
      request.fail(fndErrorOf(error, onBug))
    }
    this.#running -= 1
    this.#runningBytes -= length
    this.throttle()
  }

  /** Pauses or resumes reading, by the bytes that calls and unsent responses hold. */
  throttle(): void {
    if (this.#runningBytes + this.#link.pendingBytes > runningBytesMax) this.#link.pause()
    else this.#link.resume()
  }
}
