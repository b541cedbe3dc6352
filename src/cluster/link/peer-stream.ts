/**
 * The counterparts of `PeerMethod` for a body of any size. One definition types and validates the
 * JSON heads at both ends. The body is not inspected, and the transfer has no overall timeout.
 */

import type { FndError } from '../../base/errors.ts'
import type { Check } from '../../base/shape.ts'
import type { NodeId } from '../../raft/core/types.ts'
import type { PeerMessage } from './formats.ts'
import { malformedRequest, malformedResponse } from './peer-method.ts'
import type { PeerCall, PeerHandlers, Peers } from './types.ts'

type Chunks = AsyncIterable<Uint8Array>

export type Download<Head = unknown> = PeerMessage<Head, Chunks>

export interface PeerStreamOptions<Q, R> {
  readonly request: Check<Q>
  /** `is.unknown` if the caller does not read it. */
  readonly response: Check<R>
}

/** A method whose request has a body. */
export class PeerUpload<Q, R> {
  readonly name: string
  readonly #options: PeerStreamOptions<Q, R>

  constructor(name: string, options: PeerStreamOptions<Q, R>) {
    this.name = name
    this.#options = options
  }

  /** Returns the handler to register. `refuse` gives the error for a malformed request. */
  serve(
    handle: (request: Q, body: Chunks, from: NodeId) => Promise<R>,
    refuse: (call: PeerCall) => FndError = malformedRequest,
  ): PeerHandlers['uploads'] {
    return {
      [this.name]: async (call, body) => {
        if (!this.#options.request(call.head)) throw refuse(call)
        return handle(call.head, body, call.from)
      },
    }
  }

  /** Rejects like `Peers.upload`. After a malformed response the outcome is unknown. */
  async send(peers: Pick<Peers, 'upload'>, to: NodeId, request: Q, body: Chunks): Promise<R> {
    const response = await peers.upload(to, this.name, request, body)
    if (!this.#options.response(response)) throw malformedResponse(to, this.name)
    return response
  }
}

/** A method whose response has a body. */
export class PeerDownload<Q, R> {
  readonly name: string
  readonly #options: PeerStreamOptions<Q, R>

  constructor(name: string, options: PeerStreamOptions<Q, R>) {
    this.name = name
    this.#options = options
  }

  /** Returns the handler to register. `refuse` gives the error for a malformed request. */
  serve(
    handle: (request: Q) => Download<R> | Promise<Download<R>>,
    refuse: (call: PeerCall) => FndError = malformedRequest,
  ): PeerHandlers['downloads'] {
    return {
      [this.name]: async call => {
        if (!this.#options.request(call.head)) throw refuse(call)
        return handle(call.head)
      },
    }
  }

  /** Resolves when the body begins. The caller must read it, or `discard` it. */
  async open(peers: Pick<Peers, 'download'>, from: NodeId, request: Q): Promise<Download<R>> {
    const { head, body } = await peers.download(from, this.name, request)
    if (this.#options.response(head)) return { head, body }
    discard(body)
    throw malformedResponse(from, this.name)
  }
}

/** Cancels a download that nothing reads, so that the sender does not wait for ever. */
export function discard(body: AsyncIterable<Uint8Array>): void {
  // A generator runs its clean-up only if it has been started.
  const cancel = async () => {
    for await (const _ of body) break
  }
  // Cancelling fails when the body is being read already, or was interrupted.
  cancel().catch(() => undefined)
}
