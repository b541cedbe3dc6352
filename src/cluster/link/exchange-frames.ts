/**
 * Frames of exchanges: a head and a body in each direction, many exchanges on one connection. Pure.
 * Each begins with the number of its exchange, which the asking end counts.
 */
import type { FndError } from '../../errors.ts'
import { failureOf } from './failure.ts'
import { type FrameKind, frameHeadBytes, frameKinds, sealFrame } from './frames.ts'

/** How a body travels: not at all, in the head's frame, or in chunks. */
export const bodyForms = { none: 0, whole: 1, pieces: 2 } as const
export type BodyForm = (typeof bodyForms)[keyof typeof bodyForms]

/** The kinds of exchange: a function call, an upload, a download, or a call of a method. */
export const services = { invoke: 1, upload: 2, download: 3, method: 4 } as const
export type Service = (typeof services)[keyof typeof services]

export interface Opened {
  readonly id: number
  readonly service: number
  readonly form: number
  readonly head: Buffer
  readonly body: Buffer
}

const openBytes = 10
const replyBytes = 9

interface Opening {
  readonly id: number
  readonly service: Service
  readonly form: BodyForm
  /** Latin-1. */
  readonly head: string
  readonly body: Uint8Array | null
}

export function openFrame({ id, service, form, head, body }: Opening): Buffer {
  const from = frameHeadBytes + openBytes
  const frame = Buffer.allocUnsafe(from + head.length + (body?.length ?? 0))
  frame.writeUInt32LE(id, frameHeadBytes)
  frame[frameHeadBytes + 4] = service
  frame[frameHeadBytes + 5] = form
  frame.writeUInt32LE(head.length, frameHeadBytes + 6)
  frame.write(head, from, 'latin1')
  if (body !== null) frame.set(body, from + head.length)
  sealFrame(frame, frameKinds.open)
  return frame
}

/** Undefined if malformed. */
export function parseOpen(payload: Buffer): Opened | undefined {
  if (payload.length < openBytes) return undefined
  const end = openBytes + payload.readUInt32LE(6)
  if (end > payload.length) return undefined
  return {
    id: payload.readUInt32LE(0),
    service: payload[4] as number,
    form: payload[5] as number,
    head: payload.subarray(openBytes, end),
    body: payload.subarray(end),
  }
}

export interface Replied {
  readonly form: number
  readonly head: Buffer
  readonly body: Buffer
}

export function replyFrame(
  id: number,
  form: BodyForm,
  head: string,
  body: Uint8Array | null,
): Buffer {
  const from = frameHeadBytes + replyBytes
  const frame = Buffer.allocUnsafe(from + head.length + (body?.length ?? 0))
  frame.writeUInt32LE(id, frameHeadBytes)
  frame[frameHeadBytes + 4] = form
  frame.writeUInt32LE(head.length, frameHeadBytes + 5)
  frame.write(head, from, 'latin1')
  if (body !== null) frame.set(body, from + head.length)
  sealFrame(frame, frameKinds.reply)
  return frame
}

export function parseReply(payload: Buffer): Replied | undefined {
  if (payload.length < replyBytes) return undefined
  const end = replyBytes + payload.readUInt32LE(5)
  if (end > payload.length) return undefined
  return {
    form: payload[4] as number,
    head: payload.subarray(replyBytes, end),
    body: payload.subarray(end),
  }
}

/** A frame of numbers only: an exchange id, and perhaps a byte count. */
export function numbersFrame(kind: FrameKind, ...numbers: readonly number[]): Buffer {
  const frame = Buffer.allocUnsafe(frameHeadBytes + 4 * numbers.length)
  for (const [at, number] of numbers.entries()) {
    frame.writeUInt32LE(number >>> 0, frameHeadBytes + 4 * at)
  }
  sealFrame(frame, kind)
  return frame
}

/** The header of a body chunk; the chunk follows it without being copied. */
export function pieceHead(id: number, bytes: number): Buffer {
  const size = bytes + 5
  const frame = Buffer.allocUnsafe(frameHeadBytes + 4)
  frame.writeUInt32LE(size, 0)
  frame[4] = frameKinds.piece
  frame.writeUInt32LE(id, frameHeadBytes)
  return frame
}

export function failedFrame(id: number, hasBegun: boolean, error: FndError): Buffer {
  const reason = failureOf(error)
  const frame = Buffer.allocUnsafe(frameHeadBytes + 5 + reason.length)
  frame.writeUInt32LE(id, frameHeadBytes)
  frame[frameHeadBytes + 4] = hasBegun ? 1 : 0
  frame.set(reason, frameHeadBytes + 5)
  sealFrame(frame, frameKinds.failed)
  return frame
}
