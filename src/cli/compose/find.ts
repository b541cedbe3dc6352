/** Recognizes Compose files by their names. */
import { readdirSync, statSync } from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { spellingsIn } from '../../bundler/any-case.ts'

/** Any YAML file that a command names counts as a Compose file, unless it is a project file. */
export function isComposeFile(path: string | undefined): boolean {
  if (path === undefined || !/^(?!(?:app|func)\.ya?ml$).*\.ya?ml$/i.test(basename(path)))
    return false
  return statSync(path, { throwIfNoEntry: false })?.isDirectory() !== true
}

/** Returns a command's arguments if they are Compose files. Only those may be more than one. */
export function composeFilesAmong(
  path: string | undefined,
  more: readonly string[],
): string[] | undefined {
  if (path !== undefined && isComposeFile(path) && more.every(isComposeFile)) return [path, ...more]
  if (more.length === 0) return undefined
  const excess = isComposeFile(path) ? more.filter(one => !isComposeFile(one)) : more
  throw new CliError('usage', `too many arguments: ${excess.join(' ')}`, {
    hint: 'name one file or directory, or several Compose files',
  })
}

/**
 * Lists the files in `dir` that have a usual Compose name. The first is the one that Compose would
 * choose, if there is one.
 */
export function composeFilesIn(dir: string): string[] {
  if (!statSync(dir, { throwIfNoEntry: false })?.isDirectory()) return []
  const rank = (name: string): number => (/compose\.ya?ml$/i.test(name) ? 0 : 1)
  return readdirSync(dir)
    .filter(name => /^(?:docker-)?compose(?:[.-][\w.-]+)?\.ya?ml$/i.test(name))
    .sort((a, b) => rank(a) - rank(b) || (a < b ? -1 : 1))
    .map(name => join(dir, name))
}

const overrideNames = ['compose', 'docker-compose'].flatMap(stem => [
  `${stem}.override.yaml`,
  `${stem}.override.yml`,
])

/**
 * Finds override files that the command does not name. `docker compose up` would merge such a file,
 * and it may be what keeps a port private.
 */
export function unreadOverridesOf(paths: readonly string[]): string[] {
  const beside = paths.flatMap(path =>
    spellingsIn(dirname(path), overrideNames).map(name => join(dirname(path), name)),
  )
  const unread = new Map(beside.map(path => [resolve(path), path]))
  const named = paths.map(path => resolve(path).toLowerCase())
  return [...unread].flatMap(([full, path]) => (named.includes(full.toLowerCase()) ? [] : path))
}
