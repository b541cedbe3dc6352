/**
 * Method calls with nodes of protocol 1 (fnd 0.1.0), so that clusters can be upgraded node by node:
 * each message is one frame.
 */
import { FndError } from '../../errors.ts'
import { failureFrom, failureOf } from './failure.ts'
import { type FrameKind, frameKinds, makeFrame } from './frames.ts'
import type { MethodCall, MethodRequest } from './methods.ts'
import type { Link } from './transport.ts'

/** Such a node closes the connection on a frame that is much longer. */
const messageBytesMax = 9 * 1024 * 1024

function frameOf(kind: FrameKind, id: number, message: Uint8Array): Uint8Array {
  if (message.length > messageBytesMax) throw new FndError('request-too-large')
  const idBytes = Buffer.alloc(4)
  idBytes.writeUInt32LE(id)
  return makeFrame(kind, idBytes, message)
}

export class OldCalls {
  readonly #link: Link
  readonly #what: string
  readonly #waiting = new Map<number, MethodCall>()
  #lastId = 0

  constructor(link: Link, what: string) {
    this.#link = link
    this.#what = what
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
    const isAnswer = kind === frameKinds.answer
    if (payload.length < 4 || !(isAnswer || kind === frameKinds.failure)) return false
    const id = payload.readUInt32LE(0)
    const call = this.#waiting.get(id)
    this.#waiting.delete(id)
    if (isAnswer) call?.answered(payload.subarray(4))
    else call?.ended(failureFrom(payload.subarray(4)))
    return true
  }

  closed(reason: string): void {
    const error = new FndError('peer-outcome-unknown', { detail: `${this.#what}: ${reason}` })
    for (const call of this.#waiting.values()) call.ended(error)
  }
}

export function oldRequest(link: Link, payload: Buffer): MethodRequest {
  const send = (kind: FrameKind, message: Uint8Array) =>
    link.writeSoon(frameOf(kind, payload.readUInt32LE(0), message))
  return {
    body: payload.subarray(4),
    begins: () => true,
    reply: (_head, message) => send(frameKinds.answer, message),
    fail: error => send(frameKinds.failure, failureOf(error)),
  }
}
