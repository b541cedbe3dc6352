/**
 * Recognises the files of `fnd backup` and `fnd offsite enable`. Both write to the current
 * directory, which is often a project, and both files give access to every secret of the cluster.
 */
import { closeSync, openSync, readSync, statSync } from 'node:fs'
import { offsiteKeyPrefix } from '../model/offsite.ts'

/** A backup is a tar, which begins with the name of its first entry. */
const backupStart = 'backup.json\0'
const tarBlockBytes = 512
/** Without its line ending. */
const keyBytes = offsiteKeyPrefix.length + 64

/**
 * Backups and keys can have any name, so the content decides. The size spares most files from being
 * read.
 */
export function isBackupOrItsKey(path: string): boolean {
  try {
    const { size } = statSync(path)
    if (size >= keyBytes && size <= keyBytes + 2) return startsWith(path, offsiteKeyPrefix)
    return size > 0 && size % tarBlockBytes === 0 && startsWith(path, backupStart)
  } catch {
    // A file that cannot be read cannot be uploaded either, and the upload reports why.
    return false
  }
}

function startsWith(path: string, text: string): boolean {
  const start = Buffer.alloc(text.length)
  const file = openSync(path, 'r')
  try {
    readSync(file, start)
    return start.toString('latin1') === text
  } finally {
    closeSync(file)
  }
}
