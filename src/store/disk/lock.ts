import { Database } from 'bun:sqlite'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { StartError } from '../../base/errors.ts'

/** The lock's files in the data directory. */
export const lockFiles = ['lock.db', 'lock.db-journal', 'lock.pid'] as const

/**
 * Ensures one fnd per data directory. It is SQLite's exclusive lock on an empty database, which is
 * a POSIX record lock: the kernel releases it however the process exits, and child processes do not
 * inherit it. `lock.pid` is only informational, and may be stale.
 */
export class DataLock implements Disposable {
  readonly #db: Database

  constructor(dataDir: string) {
    const path = join(dataDir, 'lock.db')
    const pidPath = join(dataDir, 'lock.pid')
    const db = new Database(path, { create: true, readwrite: true })
    try {
      db.run('PRAGMA busy_timeout = 0')
      db.run('BEGIN EXCLUSIVE')
    } catch (cause) {
      db.close()
      const { code } = cause as { code?: string }
      if (code === 'SQLITE_FULL') {
        throw new StartError(`Cannot lock ${dataDir}: the disk is full. Free some space.`, {
          cause,
        })
      }
      if (code !== 'SQLITE_BUSY') throw cause
      throw new StartError(
        `${dataDir} is in use by another fnd (${holder(pidPath)}). Stop that one, or give this ` +
          'one its own directory with --data.',
        { cause },
      )
    }
    this.#db = db
    writeFileSync(pidPath, `${process.pid}\n`)
  }

  [Symbol.dispose](): void {
    this.#db.close()
  }
}

/** The holder writes its pid just after it took the lock, so it may not be there yet. */
function holder(pidPath: string): string {
  const pid = existsSync(pidPath) ? readFileSync(pidPath, 'utf8').trim() : ''
  return pid === '' ? 'pid not known yet' : `pid ${pid}`
}
