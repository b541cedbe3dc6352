/**
 * Frames of exchanges: a head and a body in each direction, many exchanges on one connection. Pure.
 * Each begins with the id of its exchange, which the client assigns.
 */
import type { FndError } from '../../../base/errors.ts'
import { encodeFailure } from '../failure.ts'
import { type FrameKind, frameHeadBytes, frameKinds, writeFrameHeader } from '../frames.ts'

/** How a body travels: not at all, in the head's frame, or in chunks. */
export const bodyForms = { none: 0, whole: 1, pieces: 2 } as const
export type BodyForm = (typeof bodyForms)[keyof typeof bodyForms]

/** The kinds of exchange: a function call, an upload, a download, or a call of a method. */
export const services = { invoke: 1, upload: 2, download: 3, method: 4 } as const
export type Service = (typeof services)[keyof typeof services]

export interface OpenFrame {
  readonly id: number
  readonly service: number
  readonly form: number
  readonly head: Buffer
  readonly body: Buffer
}

const openBytes = 10
const responseBytes = 9

interface OpenFrameFields {
  readonly id: number
  readonly service: Service
  readonly form: BodyForm
  /** Latin-1. */
  readonly head: string
  readonly body: Uint8Array | null
}

export function openFrame({ id, service, form, head, body }: OpenFrameFields): Buffer {
  const from = frameHeadBytes + openBytes
  const frame = Buffer.allocUnsafe(from + head.length + (body?.length ?? 0))
  frame.writeUInt32LE(id, frameHeadBytes)
  frame[frameHeadBytes + 4] = service
  frame[frameHeadBytes + 5] = form
  frame.writeUInt32LE(head.length, frameHeadBytes + 6)
  frame.write(head, from, 'latin1')
  if (body !== null) frame.set(body, from + head.length)
  writeFrameHeader(frame, frameKinds.open)
  return frame
}

/** Undefined if malformed. */
export function parseOpen(payload: Buffer): OpenFrame | undefined {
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

export interface ResponseFrame {
  readonly form: number
  readonly head: Buffer
  readonly body: Buffer
}

export function responseFrame(
  id: number,
  form: BodyForm,
  head: string,
  body: Uint8Array | null,
): Buffer {
  const from = frameHeadBytes + responseBytes
  const frame = Buffer.allocUnsafe(from + head.length + (body?.length ?? 0))
  frame.writeUInt32LE(id, frameHeadBytes)
  frame[frameHeadBytes + 4] = form
  frame.writeUInt32LE(head.length, frameHeadBytes + 5)
  frame.write(head, from, 'latin1')
  if (body !== null) frame.set(body, from + head.length)
  writeFrameHeader(frame, frameKinds.response)
  return frame
}

export function parseResponseFrame(payload: Buffer): ResponseFrame | undefined {
  if (payload.length < responseBytes) return undefined
  const end = responseBytes + payload.readUInt32LE(5)
  if (end > payload.length) return undefined
  return {
    form: payload[4] as number,
    head: payload.subarray(responseBytes, end),
    body: payload.subarray(end),
  }
}

/** A frame of numbers only: an exchange id, and perhaps a byte count. */
export function numbersFrame(kind: FrameKind, ...numbers: readonly number[]): Buffer {
  const frame = Buffer.allocUnsafe(frameHeadBytes + 4 * numbers.length)
  for (const [at, number] of numbers.entries()) {
    frame.writeUInt32LE(number >>> 0, frameHeadBytes + 4 * at)
  }
  writeFrameHeader(frame, kind)
  return frame
}

/** The header of a body chunk; the chunk follows it without being copied. */
export function chunkHeader(id: number, bytes: number): Buffer {
  const size = bytes + 5
  const frame = Buffer.allocUnsafe(frameHeadBytes + 4)
  frame.writeUInt32LE(size, 0)
  frame[4] = frameKinds.piece
  frame.writeUInt32LE(id, frameHeadBytes)
  return frame
}

export function failedFrame(id: number, hasBegun: boolean, error: FndError): Buffer {
  const reason = encodeFailure(error)
  const frame = Buffer.allocUnsafe(frameHeadBytes + 5 + reason.length)
  frame.writeUInt32LE(id, frameHeadBytes)
  frame[frameHeadBytes + 4] = hasBegun ? 1 : 0
  frame.set(reason, frameHeadBytes + 5)
  writeFrameHeader(frame, frameKinds.failed)
  return frame
}
