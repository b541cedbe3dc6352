import { FndError } from '../../errors.ts'
import type { Reply } from '../../http/exchange.ts'

/** A function's words may be long. */
const messageLengthMax = 500

/** The reply to a failed call in an older format; it says more than http-stream's statuses can. */
export class Refusal implements Reply {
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

/** An answer that is none, in Fn's words. */
export function invalidAnswer(format: 'http' | 'json', why: string): FndError {
  const message = `invalid ${format} response from function err: ${why}`
  return new FndError('function-response-invalid', { message })
}
