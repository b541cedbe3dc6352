/** Warns about trigger paths that Fn's API accepts but that will not match as intended. */
import { CliError } from '../../../base/cli-error.ts'
import type { Session } from '../../session.ts'

const dots = /(?:^|\/)\.\.?(?:\/|$)/
const braces = /(?<=^|\/)\{([A-Za-z_]\w*)\}(?=\/|$)/g

export function pathWarning(path: string): string | undefined {
  if (dots.test(path)) return `${path} cannot be reached: clients resolve . and .. in a URL`
  const meant = path.replace(braces, ':$1')
  if (meant === path) return undefined
  return `${path} is taken literally; a parameter is written with a colon: ${meant}`
}

/** Refuses an unreachable `--path`. Project files only warn: they may be exports of a server. */
export function checkPathFlag({ terminal }: Session, path: string | undefined): void {
  const warning = path && pathWarning(path)
  if (!warning) return
  if (dots.test(path)) throw new CliError('usage', `--path ${warning}`)
  terminal.note(warning)
}
