/** The files of an app's SQLite database. */

import { closeSync, lstatSync, openSync, readSync } from 'node:fs'

export const sqliteHeader = 'SQLite format 3\0'

/** Without these files beside it, a database may lack its latest rows or be half written. */
export const sqliteLogSuffixes = ['-wal', '-journal'] as const

export function isDatabase(path: string | Buffer): boolean {
  if (!lstatSync(path).isFile()) return false
  const head = Buffer.alloc(sqliteHeader.length)
  const fd = openSync(path, 'r')
  readSync(fd, head)
  closeSync(fd)
  return head.toString() === sqliteHeader
}

/** The suffixes of the logs that lie beside a database. Empty for any other file. */
export function findLogSuffixes(path: string): string[] {
  if (!isDatabase(path)) return []
  return sqliteLogSuffixes.filter(suffix =>
    lstatSync(path + suffix, { throwIfNoEntry: false })?.isFile(),
  )
}
