/** Explains what a change of a volume's paths does to files. Pure. */

import { dirname } from 'node:path'
import { shellWord } from '../../base/shell-word.ts'
import { isWithin, volumeFlagsWith } from '../../model/volumes/volume-settings.ts'
import { type Notice, type NoticeCode, notice } from '../../model/warnings/notices.ts'
import type { OutsideFiles } from '../outside/outside-files.ts'

const fileEnding = /[^/]\.(?:db3?|sqlite3?|s3db|duckdb|rdb|json|ya?ml|toml|ini|txt|csv|log)$/i

/** What to do instead of naming a file in `--volume`. */
export function fileAdvice(path: string): string {
  return ['.', '/'].includes(dirname(path))
    ? 'let the app keep the file in a directory such as data, and pass --volume data'
    : `pass --volume ${shellWord(dirname(path))}`
}

/** Warns of paths that look like files. They are allowed, as some programs name directories so. */
export function fileNotices(added: readonly string[]): Notice[] {
  return added
    .filter(path => fileEnding.test(path))
    .map(path =>
      notice(
        'volume-path-is-file',
        `warning: --volume ${shellWord(path)} creates a directory of that name; to keep a file, ` +
          fileAdvice(path),
      ),
    )
}

/** A rollback unmounts a volume only in passing, so this does not offer to delete its files. */
export function afterRollbackText(volume: string, path: string): string {
  return (
    `its files stay in the volume ${volume}, and come back with the next deploy that mounts it; ` +
    `to copy them out: fnd volumes cp ${shellWord(`${volume}:${path}`)} <dir>`
  )
}

/**
 * The notice for a path that a change removes. `paths` are the volume's paths after the change, or
 * undefined if the change deletes the function.
 */
export function removalNotice(
  name: string,
  path: string,
  paths: readonly string[] | undefined,
  isRollback = false,
): Notice {
  const deletion = `to delete it: fnd volumes rm ${shellWord(name)} ${shellWord(path)}`
  const outer = paths?.find(one => isWithin(path, one))
  if (isRollback && outer === undefined)
    return notice(
      'volume-path-removed',
      `note: ${path} of ${name} is no longer mounted; ${afterRollbackText(name, path)}`,
    )
  if (paths === undefined)
    return notice(
      'volume-path-removed',
      `note: the volume ${path} of ${name} is no longer mounted, and its data is kept under ` +
        `that name; to copy it out: fnd volumes cp ${shellWord(`${name}:${path}`)} <dir>; ` +
        deletion,
    )
  if (outer !== undefined)
    return notice(
      'volume-path-removed',
      `note: the files in ${path} of ${name} become part of the volume ${outer}`,
    )
  const inner = paths.filter(one => isWithin(one, path))
  const others = paths.filter(one => !inner.includes(one))
  const exception = inner.length === 0 ? '' : `, except for ${inner.join(' and ')}`
  return notice(
    'volume-path-removed',
    `note: the volume ${path} of ${name} is no longer mounted${exception}, and its data is kept; ` +
      `to use it again, deploy with ${volumeFlagsWith(others, shellWord(path))}; ${deletion}`,
  )
}

/** `sizes` are the bytes that the volume has at each path. */
export function adoptionNotices(
  name: string,
  outsideFiles: readonly OutsideFiles[],
  sizes: Readonly<Record<string, number>>,
): Notice[] {
  const notices: Notice[] = []
  const add = (code: NoticeCode, message: string) => notices.push({ code, message })
  for (const [path, writers] of Map.groupBy(outsideFiles, one => one.path)) {
    const files = `files that ${name} has written in ${path}`
    const sets = writers.filter(({ isUnreadable }) => !isUnreadable).length
    const saved = `saved as ${path}.unmerged-<number>; see fnd volumes`
    if (sets > 0 && (sizes[path] ?? 0) > 0) {
      add(
        'files-set-aside',
        `warning: the volume has earlier data and keeps it, so the ${files} are ${saved}`,
      )
    } else if (sets > 1) {
      add(
        'files-set-aside',
        `warning: ${sets} processes of ${name} have their own files in ${path}; the volume ` +
          `takes over the largest set, and the others are ${saved}`,
      )
    } else if (sets === 1) add('files-adopted', `note: the volume takes over the ${files}`)
    if (sets < writers.length) {
      add(
        'files-discarded',
        `warning: this change discards any ${files}, because fnd can read those of a container ` +
          "only as root on the daemon's host",
      )
    }
  }
  return notices
}
