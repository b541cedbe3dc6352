/** How the request or response of a peer method is laid out in a message. */
import type { Check } from '../../base/shape.ts'
import { decodeJson, encodeJson } from './frames.ts'

/** A small JSON head, and bytes. */
export interface PeerMessage<Head = unknown, Body = Uint8Array> {
  readonly head: Head
  readonly body: Body
}

export const malformed: unique symbol = Symbol('malformed')

export interface Format<T> {
  encode(value: T): PeerMessage
  decode(message: PeerMessage): T | typeof malformed
}

export const noBytes = new Uint8Array(0)

/** Carries no value. It sends `head`, and ignores what arrives. */
export function nothing(head: unknown = null): Format<void> {
  return { encode: () => ({ head, body: noBytes }), decode: () => undefined }
}

export function inHead<T>(check: Check<T>): Format<T> {
  return {
    encode: head => ({ head, body: noBytes }),
    decode: ({ head }) => (check(head) ? head : malformed),
  }
}

/** JSON in the body, beside a fixed `head`. */
export function inBody<T>(check: Check<T>, head: unknown = {}): Format<T> {
  return {
    encode: value => ({ head, body: encodeJson(value) }),
    decode({ body }) {
      const value = decodeJson(body)
      return check(value) ? value : malformed
    },
  }
}

/** JSON in both parts. */
export function inBoth<H, B>(isHead: Check<H>, isBody: Check<B>): Format<PeerMessage<H, B>> {
  return {
    encode: ({ head, body }) => ({ head, body: encodeJson(body) }),
    decode({ head, body: bytes }) {
      const body = decodeJson(bytes)
      return isHead(head) && isBody(body) ? { head, body } : malformed
    },
  }
}

/** A head, and a body that has a codec of its own. */
export function withBytes<H>(isHead: Check<H>): Format<PeerMessage<H>> {
  return {
    encode: message => message,
    decode: ({ head, body }) => (isHead(head) ? { head, body } : malformed),
  }
}

/** One of a set of names to which a later release may add, so any text passes. */
export function openEnum<T extends string>(): Check<T> {
  return (value): value is T => typeof value === 'string'
}
