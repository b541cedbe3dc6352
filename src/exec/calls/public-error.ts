/** What a caller who may not read a function's logs learns about a failed call. */
import { errorTable } from '../../base/error-table.ts'
import { type ErrorCode, FndError } from '../../base/errors.ts'
import { functionStartMessages, serviceStartMessages } from '../instances/service-error.ts'

/** The details of these errors can quote a function's output, command, variables or credentials. */
const confidentialCodes: readonly ErrorCode[] = [
  'init-failed',
  'init-timeout',
  'function-response-invalid',
  'container-refused',
  'secret-unreadable',
  'credentials-unreadable',
  // The detail of this error names nodes and paths.
  'volume-unavailable',
]

/** The fixed texts that precede confidential details, in this and in earlier releases. */
const openings: readonly string[] = [
  ...confidentialCodes.map(code => errorTable[code].message),
  ...Object.values(serviceStartMessages),
  ...Object.values(functionStartMessages),
  'invalid http response from function',
  'invalid json response from function',
]

function openingOf(message: string): string | undefined {
  return openings.find(opening => message.startsWith(opening))
}

/** Returns the same error if it has nothing to withhold. */
export function publicErrorOf(error: FndError): FndError {
  const { code, retryAfterS } = error
  if (!confidentialCodes.includes(code)) return error
  const message = openingOf(error.message) ?? errorTable[code].message
  return new FndError(code, { message, ...(retryAfterS !== undefined && { retryAfterS }) })
}

/** Like `publicErrorOf`, for the attempt of a queued call, whose stored error has no code. */
export function publicAttemptError(message: string): string {
  // The rest names the destination, whose URL may be a credential, and then the call's own error.
  if (message.startsWith('Not forwarded to ')) return 'Not forwarded to its destination'
  return openingOf(message) ?? message
}
