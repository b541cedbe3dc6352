/** The errors of a process that cannot be started. */
import { FndError } from '../../base/errors.ts'
import { isSystemError } from '../../linux/errors.ts'
import type { Env } from './specs/environment.ts'

export function checkEnv(env: Env): void {
  const name = Object.entries(env).find(pair => pair.join('').includes('\0'))?.[0]
  if (name === undefined) return
  const detail = `a config value contains a NUL byte: ${JSON.stringify(name)}`
  throw new FndError('init-failed', { detail })
}

/** Turns a system error into `init-failed`, keeping its message. */
export function startFailure(cause: unknown): unknown {
  if (!isSystemError(cause)) return cause
  // The program itself is in the bundle, so the missing file must be its interpreter.
  const isInterpreter = /^execve .*: ENOENT$/.test(cause.message)
  const why = isInterpreter ? ' (the server lacks the interpreter or loader that it names)' : ''
  return new FndError('init-failed', { detail: cause.message + why, cause })
}
