/** The exit codes of every command; `fnd --help` prints this table. */
export const exitCodes = {
  ok: 0,
  failed: 1,
  usage: 2,
  unreachable: 3,
  unauthorized: 4,
  'not-found': 5,
  degraded: 6,
  'no-quorum': 7,
  incomplete: 8,
} as const

export type ExitReason = Exclude<keyof typeof exitCodes, 'ok'>

export const exitCodesHelp = `Exit codes:
  0  success
  1  the server, the app or the build reported an error
  2  invalid flag, argument or file
  3  the server is unreachable
  4  the server rejected the token
  5  no such app, service, function, trigger, call, key or node
  6  fnd status: the cluster works, but has warnings
  7  fnd status: the cluster has no quorum and accepts no changes
  8  fnd backup, fnd offsite run, fnd restore --check: the backup lacks some data`

interface CliErrorOptions {
  readonly hint?: string | undefined
  readonly code?: string | undefined
  readonly files?: readonly string[]
  readonly failedFn?: string | undefined
  readonly cause?: unknown
}

/** The error with which a command fails. `message` says what failed, `hint` what to do. */
export class CliError extends Error {
  override readonly name = 'CliError'
  readonly reason: ExitReason
  readonly hint: string | undefined
  /** The server's error code, from this error or its cause. It may be unknown here. */
  readonly code: string | undefined
  /** Absolute paths of the source files that caused the error. */
  readonly files: readonly string[]
  /** The `app/name` whose code has run and failed, if that is the cause. */
  readonly failedFn: string | undefined

  constructor(reason: ExitReason, message: string, options: CliErrorOptions = {}) {
    const { cause } = options
    super(message, { cause })
    this.code = options.code ?? (cause instanceof CliError ? cause.code : undefined)
    this.reason = reason
    this.hint = options.hint
    this.files = options.files ?? []
    this.failedFn = options.failedFn
  }

  /** Returns a copy with these changes. */
  with(changes: Pick<CliErrorOptions, 'hint' | 'failedFn'> & { message?: string }): CliError {
    const { reason, hint, files, failedFn } = this
    const options = { hint, files, failedFn, ...changes, cause: this }
    return new CliError(reason, changes.message ?? this.message, options)
  }

  /** Formats the error as one line of JSON, or as lines of text. */
  lines(isJson: boolean): readonly string[] {
    const { message, reason, code, hint } = this
    if (isJson) return [JSON.stringify({ error: { message, reason, code, hint } })]
    return [`error: ${message}`, ...(hint === undefined ? [] : [`hint: ${hint}`])]
  }
}

/** Ends `fnd exec` or `fnd enter` with the remote command's exit code. The message may be empty. */
export class CommandExit extends Error {
  override readonly name = 'CommandExit'
  readonly code: number

  constructor(code: number, message: string) {
    super(message)
    this.code = code
  }
}
