/**
 * Method calls with nodes of protocol 1 (fnd 0.1.0), so that clusters can be upgraded node by node:
 * each message is one frame.
 */
import { FndError } from '../../../base/errors.ts'
import { decodeFailure, encodeFailure } from '../failure.ts'
import { type FrameKind, frameKinds, makeFrame } from '../frames.ts'
import type { MethodCall, MethodRequest } from '../methods.ts'
import type { Link } from '../transport.ts'

/** A node of protocol 1 closes the connection on a frame that is much longer. */
const messageBytesMax = 9 * 1024 * 1024

function frameOf(kind: FrameKind, id: number, message: Uint8Array): Uint8Array {
  if (message.length > messageBytesMax) throw new FndError('request-too-large')
  const idBytes = Buffer.alloc(4)
  idBytes.writeUInt32LE(id)
  return makeFrame(kind, idBytes, message)
}

export class Protocol1Calls {
  readonly #link: Link
  readonly #peerName: string
  readonly #waiting = new Map<number, MethodCall>()
  #lastId = 0

  constructor(link: Link, peerName: string) {
    this.#link = link
    this.#peerName = peerName
  }

  call(call: MethodCall): { cancel(): void } {
    const id = (this.#lastId % 0xffff_ffff) + 1
    this.#lastId = id
    this.#link.writeSoon(frameOf(frameKinds.request, id, call.message))
    this.#waiting.set(id, call)
    return { cancel: () => this.#waiting.delete(id) }
  }

  /** Returns false for a malformed or unexpected frame. */
  receive(kind: FrameKind, payload: Buffer): boolean {
    const isResponse = kind === frameKinds.result
    if (payload.length < 4 || !(isResponse || kind === frameKinds.failure)) return false
    const id = payload.readUInt32LE(0)
    const call = this.#waiting.get(id)
    this.#waiting.delete(id)
    if (isResponse) call?.onMessage(payload.subarray(4))
    else call?.onPeerFinished(decodeFailure(payload.subarray(4)))
    return true
  }

  closed(reason: string): void {
    const error = new FndError('peer-outcome-unknown', { detail: `${this.#peerName}: ${reason}` })
    for (const call of this.#waiting.values()) call.onPeerFinished(error)
  }
}

export function protocol1Request(link: Link, payload: Buffer): MethodRequest {
  const send = (kind: FrameKind, message: Uint8Array) =>
    link.writeSoon(frameOf(kind, payload.readUInt32LE(0), message))
  return {
    body: payload.subarray(4),
    tryStart: () => true,
    respond: (_head, message) => send(frameKinds.result, message),
    fail: error => send(frameKinds.failure, encodeFailure(error)),
  }
}
