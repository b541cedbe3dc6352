/** Turns the server's error responses into errors for the user. Pure. */
import { CliError, type ExitReason } from '../../base/cli-error.ts'
import { type ErrorCode, withTrueBounds } from '../../base/errors.ts'
import { tryParseJson } from '../../base/parse/json-text.ts'
import { fieldsOf } from '../../base/shape.ts'

/** What the client knows about the token that it has sent. */
export interface SentToken {
  readonly kind: 'none' | 'access' | 'admin'
  /** Says where to get a valid one. */
  readonly hint: () => string
}

const reasons: Readonly<Record<number, ExitReason>> = {
  401: 'unauthorized',
  403: 'unauthorized',
  404: 'not-found',
}

/** The messages of these errors do not state the rule or the way out. */
const hints: ReadonlyMap<unknown, string> = new Map<ErrorCode, string>([
  ['app-name-invalid', 'an app name may contain letters, digits, - and _'],
  ['trigger-name-invalid', 'a trigger name may contain letters, digits, - and _'],
  ['fn-name-invalid', 'the name may contain ASCII letters, digits and -_.~$&+:=@'],
  ['deploy-lock-lost', 'another deploy may have run since; see fnd audit before you try again'],
  ['disk-full', 'enlarge that disk, or free space on it; fnd status names the node'],
  ['fn-timeout-range', 'a queued call may run longer: --async-timeout'],
])

/**
 * The hint must not suggest the token's own app, which may be production when staging was meant.
 */
export const otherAppHint =
  'use a token for that app; an admin can create one with: fnd tokens create <name> --role deploy --app <app>'

export function exitReasonOf(status: number): ExitReason {
  return reasons[status] ?? 'failed'
}

/** `text` is the body of the response. */
export function serverError(
  { status, headers }: Pick<Response, 'status' | 'headers'>,
  text: string,
  token: SentToken,
): CliError {
  const body = fieldsOf(tryParseJson(text))
  const code = typeof body.code === 'string' ? body.code : undefined
  const reason = exitReasonOf(status)
  const message = withTrueBounds(messageOf(text)) || `the server responded with status ${status}`
  if (reason === 'unauthorized' && token.kind === 'access') {
    const hint =
      body.field === 'app' ? otherAppHint : 'an admin can list and create tokens with: fnd tokens'
    return new CliError(reason, message, { code, hint })
  }
  if (reason === 'unauthorized') {
    // The server's advice is for those who write their own requests.
    const short = token.kind === 'none' ? 'a token is required' : 'the token is not valid'
    const shown = code === 'unauthorized' ? short : message
    return new CliError(reason, shown, { code, hint: token.hint() })
  }
  if (status === 413 && !headers.get('content-type')?.includes('json')) {
    return new CliError(reason, 'a proxy in front of fnd refused the request as too large (413)', {
      hint: "raise the proxy's limit; in nginx, set client_max_body_size 0",
    })
  }
  const retryAfter = headers.get('retry-after')
  const hint = hints.get(code) ?? (retryAfter === null ? undefined : `try again in ${retryAfter} s`)
  return new CliError(reason, message, { code, hint })
}

export function hasCode(error: unknown, ...codes: readonly ErrorCode[]): boolean {
  return error instanceof CliError && codes.some(code => code === error.code)
}

/** Extracts the message from an error of API v1 or v2, or else returns the truncated text. */
export function messageOf(text: string): string {
  const body = tryParseJson(text)
  if (typeof body === 'object' && body !== null) {
    if ('message' in body && typeof body.message === 'string') return body.message
    if ('error' in body) return messageOf(JSON.stringify(body.error))
  }
  // An HTML page from a proxy or another server is useless in a terminal.
  return text.trimStart().startsWith('<') ? '' : text.trim().slice(0, 500)
}

export function noServerError(dataDir: string): CliError {
  return new CliError(
    'unreachable',
    `found no running server on ${dataDir}, which FND_DATA names`,
    {
      hint: 'start it with: fnd; if another user runs it, use sudo; for another server, pass --url',
    },
  )
}
