import type { FndError } from '../base/errors.ts'

export interface ErrorResponseOptions {
  readonly headers?: readonly [string, string][]
  /** Replaces the status of the error's code. */
  readonly status?: number
  /** Identifies the log line of an internal error. */
  readonly requestId?: string | undefined
}

/** The body is Fn's `{"message"}` and a newline. The other fields are fnd's additions. */
export function errorResponse(error: FndError, options: ErrorResponseOptions = {}): Response {
  const { message, code, field, fn, failure, retryAfterS } = error
  const { status = error.status, requestId } = options
  const headers = [...(options.headers ?? [])]
  headers.push(['Content-Type', 'application/json; charset=utf-8'])
  if (retryAfterS !== undefined) headers.push(['Retry-After', String(retryAfterS)])
  if (code === 'unauthorized' || code === 'token-invalid')
    headers.push(['WWW-Authenticate', 'Bearer'])
  const body = JSON.stringify({ message, code, field, fn, failure, requestId })
  return new Response(`${body}\n`, { status, headers })
}
