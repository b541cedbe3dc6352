/**
 * A deploy that fails before it knows its app, as with a mistyped flag, cannot tell the server. It
 * leaves an empty file instead, so that the rollback of `fnd deploy || fnd rollback` can report it.
 */

import { existsSync, mkdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { homeFrom, userDir } from '../../config/client/user-dirs.ts'
import { holdMs } from '../../model/releases/rollback.ts'
import type { Session } from '../session.ts'

export function noteUnreportedFailure(session: Session): void {
  const { argv, env } = session.host
  if (argv.includes('--rollback-on-failure')) return
  withFile(session, path => {
    // An account without a home must not get one.
    if (path.startsWith(homeFrom(env)) && !existsSync(homeFrom(env))) return
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 })
    writeFileSync(path, '')
  })
}

/** Forgets the failure, and returns whether it is recent enough to hold a rollback back. */
export function takeUnreportedFailure(session: Session): boolean {
  const ageMs = withFile(session, path => {
    const { mtimeMs } = statSync(path)
    rmSync(path)
    return Date.now() - mtimeMs
  })
  return ageMs !== undefined && ageMs < holdMs
}

/** Undefined if no server is selected, or the file cannot be used. The command goes on then. */
function withFile<T>(session: Session, use: (path: string) => T): T | undefined {
  try {
    const name = `failed-deploy-${Bun.hash(session.config.url).toString(16)}`
    return use(join(userDir('state', session.host.env), name))
  } catch (error) {
    if (error instanceof CliError || (error instanceof Error && 'errno' in error)) return undefined
    throw error
  }
}
