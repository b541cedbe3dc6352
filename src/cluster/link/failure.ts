/** Encoding of errors between nodes. */

import { FndError, isErrorCode } from '../../base/errors.ts'
import * as is from '../../base/shape.ts'
import { decodeJson, encodeJson } from './frames.ts'

export function encodeFailure(error: FndError): Uint8Array {
  const { code, detail, field, message } = error
  return encodeJson({ code, detail, field, message: message.slice(0, 4000) })
}

export function decodeFailure(bytes: Uint8Array): FndError {
  const given = is.fieldsOf(decodeJson(bytes))
  const text = (name: string) => (typeof given[name] === 'string' ? given[name] : undefined)
  const [detail, field, message] = [text('detail'), text('field'), text('message')]
  const code = isErrorCode(given.code) ? given.code : 'internal'
  const plain = new FndError(code, { detail, field })
  if (message === undefined || plain.message === message) return plain
  // The peer's message differs from the error table's, and already ends with the detail.
  return new FndError(code, { message, field })
}

/** Converts an error for the peer; anything but an `FndError` is also reported as a bug. */
export function fndErrorOf(error: unknown, onBug: (error: unknown) => void): FndError {
  if (error instanceof FndError) return error
  onBug(error)
  return new FndError('internal')
}
