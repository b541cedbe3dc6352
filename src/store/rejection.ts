/**
 * What a state machine does when applying an entry throws. An error that depends only on the entry
 * and the rows occurs on every member, so all undo the entry and go on. An error of this node, such
 * as one of its disk, is thrown, because the other members have applied the entry.
 */
import { FndError, StartError } from '../base/errors.ts'
import { reportFault } from '../base/faults.ts'

/** The result of an entry that was undone. Its JSON goes into the hashes of the machines. */
export const rejected = Object.freeze({ ok: false, code: 'internal' } as const)

export function rejectedDetail(index: number): string {
  return `log entry ${index} met a bug in fnd and was not applied; see the server's log`
}

/** SQLite's verdicts on a statement and its values, as opposed to the file, a lock or memory. */
const statementCodes = /^SQLITE_(CONSTRAINT|ERROR|MISMATCH|RANGE|TOOBIG)/

export function isDeterministic(cause: unknown): boolean {
  if (cause instanceof FndError || cause instanceof StartError) return false
  const { code, errno, syscall, message } = Object(cause)
  if (typeof code === 'string' && code.startsWith('SQLITE_')) return statementCodes.test(code)
  // bun:sqlite gives the plain SQLITE_ERROR no code.
  if (cause instanceof Error && cause.name === 'SQLiteError') return errno === 1
  return syscall === undefined && typeof code !== 'number' && !/out of memory/i.test(message)
}

export interface FailedEntry<Result> {
  readonly index: number
  /** The kind of command, never its content, which may hold secrets. */
  readonly command: string
  apply(): Result
  /** Removes what `apply` did before it threw. */
  undo(): void
}

/**
 * Handles the error of an entry's first attempt. The entry is tried again, because an error that
 * does not repeat here need not occur on the other members.
 */
export function retryOrReject<Result>(
  cause: unknown,
  entry: FailedEntry<Result>,
): Result | typeof rejected {
  if (!isDeterministic(cause)) throw cause
  entry.undo()
  let result: Result | typeof rejected
  try {
    result = entry.apply()
  } catch (again) {
    if (!isDeterministic(again)) throw again
    entry.undo()
    result = rejected
  }
  const details = { index: entry.index, command: entry.command, isRejected: result === rejected }
  reportFault(cause, { operation: applyOperation, details })
  return result
}

export const applyOperation = 'applying a log entry'

/** Names a command for the log, even if it cannot be decoded. */
export function commandName(decode: () => { readonly type: string }, prefix = ''): string {
  try {
    return prefix + String(decode().type).slice(0, 64)
  } catch {
    return `${prefix}unreadable`
  }
}
