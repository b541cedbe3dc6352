/** Paths that Fn's API takes, but that do not answer where their writer expects. */
import { CliError } from './failure.ts'
import type { Session } from './session.ts'

const dots = /(?:^|\/)\.\.?(?:\/|$)/
const braces = /(?<=^|\/)\{([A-Za-z_]\w*)\}(?=\/|$)/g

export function pathWarning(path: string): string | undefined {
  if (dots.test(path)) return `${path} cannot be reached: clients resolve . and .. in a URL`
  const meant = path.replace(braces, ':$1')
  if (meant === path) return undefined
  return `${path} is taken literally; a parameter is written with a colon: ${meant}`
}

/** A file only gets warnings: it may be the export of a trigger that exists. */
export function checkPathFlag({ terminal }: Session, path: string | undefined): void {
  const warning = path && pathWarning(path)
  if (!warning) return
  if (dots.test(path)) throw new CliError('usage', `--path ${warning}`)
  terminal.note(warning)
}
