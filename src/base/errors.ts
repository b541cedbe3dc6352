/** The kinds of error: operational ones from the table, failed starts, and bugs. */
import { type ErrorRow, errorTable as table } from './error-table.ts'

export type ErrorCode = keyof typeof table

/** Validates a code from another node, which may run a different version. */
export function isErrorCode(code: unknown): code is ErrorCode {
  return typeof code === 'string' && Object.hasOwn(table, code)
}

/** Why a web service did not start, as the API reports it. */
export interface StartFailure {
  readonly cause:
    | 'exit'
    | 'command-not-found'
    | 'not-listening'
    | 'other-port'
    | 'no-response'
    | 'unhealthy'
    | 'out-of-memory'
    | 'node-memory'
    | 'disk-full'
    | 'no-runtime'
    | 'refused'
  /** The cause in words. */
  readonly reason: string
  /** The last of the service's stdout and stderr. */
  readonly output: string
  readonly exit_code?: number
  /** The status of the response from the health path, or from `/`. */
  readonly status?: number
  readonly runtime?: string
  /** The TCP ports that its image exposes. */
  readonly exposed?: readonly number[]
  /** The private port that did not become ready. */
  readonly private_port?: number
}

export interface FndErrorOptions {
  readonly failure?: StartFailure | undefined
  /** Appended to the message after `: `, to name the object or the cause. */
  readonly detail?: string | undefined
  readonly retryAfterS?: number
  /** Replaces the table's message, for example where Fn's text contains a value. */
  readonly message?: string
  /** The JSON name of the invalid request field. */
  readonly field?: string | undefined
  /** The name of the function at fault, in a request for several. */
  readonly fn?: string
  readonly cause?: unknown
}

/** An operational error. `code` is a row of the table; `message` may be shown to the caller. */
export class FndError extends Error {
  override readonly name = 'FndError'
  readonly code: ErrorCode
  readonly status: number
  readonly retryAfterS: number | undefined
  readonly field: string | undefined
  readonly fn: string | undefined
  readonly detail: string | undefined
  readonly failure: StartFailure | undefined

  constructor(code: ErrorCode, options: FndErrorOptions = {}) {
    const row: ErrorRow = table[code]
    const text = options.message ?? row.message
    super(
      options.detail === undefined ? text : `${text}${row.separator ?? ': '}${options.detail}`,
      {
        cause: options.cause,
      },
    )
    this.code = code
    this.status = row.status
    this.retryAfterS = options.retryAfterS ?? row.retryAfterS
    this.field = options.field
    this.fn = options.fn
    this.detail = options.detail
    this.failure = options.failure
  }
}

export function invalidParameter(field: string, problem: string): FndError {
  return new FndError('invalid-field', { field, detail: `${field} ${problem}` })
}

/** Fn's messages give 0 as the lower bound of a limit, where it is 1. Only its APIs keep them. */
export function withTrueBounds(message: string): string {
  return message.replace(/(value is out of range.* be between) 0 and/, '$1 1 and')
}

/**
 * The server cannot start on this data directory. fnd prints the message, which says what the
 * operator should do, and exits.
 */
export class StartError extends Error {
  override readonly name = 'StartError'
}

/** Thrown by a failed assertion. It means a bug in fnd, to be reported (faults.ts). */
export class AssertionError extends Error {
  override readonly name = 'AssertionError'
}

/** `invariant` states what must hold. If it does not, the current work fails. */
export function assert(condition: unknown, invariant: string): asserts condition {
  if (!condition) throw new AssertionError(`broken invariant: ${invariant}`)
}

/** For `catch`, where an operational error needs no handling. A bug is thrown again. */
export function ignoreOperational(cause: unknown): undefined {
  if (!(cause instanceof FndError)) throw cause
  return undefined
}

/** For `catch` after an operation on a file that need not exist. */
export function ignoreMissing(error: { readonly code?: unknown }): undefined {
  if (error.code !== 'ENOENT') throw error
}

/** Runs a system call. Undefined if it fails with one of these codes, such as `ENOENT`. */
export function ignoreCodes<T>(codes: readonly string[], run: () => T): T | undefined {
  try {
    return run()
  } catch (cause) {
    if (codes.includes(Object(cause).code)) return undefined
    throw cause
  }
}
