/** Explains what a change of a volume's paths does to files. Pure. */

import { dirname } from 'node:path'
import { shellWord } from '../base/shell-word.ts'
import { isWithin } from '../model/volume-settings.ts'
import type { Unkept } from './outside/unkept.ts'

const fileEnding = /[^/]\.(?:db3?|sqlite3?|s3db|duckdb|rdb|json|ya?ml|toml|ini|txt|csv|log)$/i

/** What to do instead of naming a file in `--volume`. */
export function fileAdvice(path: string): string {
  return ['.', '/'].includes(dirname(path))
    ? 'let the app keep the file in a directory such as data, and pass --volume data'
    : `pass --volume ${shellWord(dirname(path))}`
}

/** This is no refusal, because some programs do give a directory such a name. */
export function fileNotices(added: readonly string[]): string[] {
  return added
    .filter(path => fileEnding.test(path))
    .map(
      path =>
        `warning: --volume ${shellWord(path)} creates a directory of that name; to keep a file, ` +
        fileAdvice(path),
    )
}

/** For a path that a change removes. `paths` are those after the change. */
export function removalNotice(name: string, path: string, paths: readonly string[]): string {
  const outer = paths.find(one => isWithin(path, one))
  if (outer !== undefined)
    return `note: the files in ${path} of ${name} become part of the volume ${outer}`
  const inner = paths.filter(one => isWithin(one, path))
  const exception = inner.length === 0 ? '' : `, except for ${inner.join(' and ')}`
  return (
    `note: the volume ${path} of ${name} is no longer mounted${exception}, and its data is kept; ` +
    `to use it again, deploy with --volume ${shellWord(path)}; to delete it: fnd volumes rm ${shellWord(name)} ${shellWord(path)}`
  )
}

/** `sizes` are the bytes that the volume has at each path. */
export function adoptionNotices(
  name: string,
  unkept: readonly Unkept[],
  sizes: Readonly<Record<string, number>>,
): string[] {
  const notices: string[] = []
  for (const [path, writers] of Map.groupBy(unkept, one => one.path)) {
    const files = `files that ${name} has written in ${path}`
    const sets = writers.filter(({ isUnreadable }) => !isUnreadable).length
    const saved = `saved as ${path}.unmerged-<number>; see fnd volumes`
    if (sets > 0 && (sizes[path] ?? 0) > 0) {
      notices.push(
        `warning: the volume has earlier data and keeps it, so the ${files} are ${saved}`,
      )
    } else if (sets > 1) {
      notices.push(
        `warning: ${sets} processes of ${name} have their own files in ${path}; the volume ` +
          `takes over the largest set, and the others are ${saved}`,
      )
    } else if (sets === 1) notices.push(`note: the volume takes over the ${files}`)
    if (sets < writers.length) {
      notices.push(
        `warning: this change discards any ${files}, because fnd can read those of a container ` +
          "only as root on the daemon's host",
      )
    }
  }
  return notices
}
