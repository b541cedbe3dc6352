/** Error responses for calls in the older formats. */
import { FndError } from '../../../base/errors.ts'
import type { FnResponse } from '../../../http/client/exchange.ts'
import type { Exit } from '../../driver.ts'

/** Messages may quote a function's output, which can be long. */
const messageLengthMax = 500

/** The response to a failed call. It carries a more precise error than a status can. */
export class StdioErrorResponse implements FnResponse {
  readonly error: FndError
  readonly status: number
  readonly headers = []
  readonly length = 0
  readonly body = new Uint8Array(0)

  /** `isFit`: the container may take another call; the status says so, as an FDK's would. */
  constructor({ code, message }: FndError, isFit: boolean) {
    this.error = new FndError(code, { message: message.slice(0, messageLengthMax).toWellFormed() })
    this.status = isFit ? 502 : 500
  }
}

/** The error for an invalid response, with Fn's message. */
export function invalidResponseError(format: 'http' | 'json', why: string): FndError {
  const message = `invalid ${format} response from function err: ${why}`
  return new FndError('function-response-invalid', { message })
}

/** The error for a container that exited during a call; undefined if it reported success. */
export function failureOf(exit: Exit): FndError | undefined {
  if (exit.outOfMemory) return new FndError('function-out-of-memory')
  if (exit.code === 0) return undefined
  const detail = exit.signal ?? `exit code ${exit.code}`
  return new FndError('function-failed', { detail })
}
