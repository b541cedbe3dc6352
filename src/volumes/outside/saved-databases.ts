/**
 * Saves what a service has written outside its volumes if a database is among it, and deletes the
 * copy after seven days. Each copy is `discarded/<app>/<service>/<time>/` in the data directory.
 */

import { existsSync, readdirSync } from 'node:fs'
import { rename, rm, rmdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import querystring from 'node:querystring'
import { FndError, ignoreCodes } from '../../base/errors.ts'
import { contain, reportFault } from '../../base/faults.ts'
import { fsyncDir, makeDir } from '../../base/files/fsync.ts'
import type { Logger } from '../../base/log.ts'
import { Serial } from '../../base/serial.ts'
import type { TimerClock } from '../../base/time/clock.ts'
import type { LeftFiles } from '../../exec/service/left-files.ts'
import { findWritten } from '../../exec/service/written.ts'
import { isSystemError } from '../../linux/errors.ts'
import { pathsOutside } from '../../model/volumes/volume-settings.ts'
import type { Warning } from '../../model/warnings/health.ts'

export interface SavedDatabasesDeps {
  readonly dataDir: string
  readonly clock: TimerClock
  readonly log: Logger
  /** The function's present paths of `--volume`, which adopt the files of its old instances. */
  readonly volumePathsOf: (fnId: string) => readonly string[]
}

interface Copy {
  /** `app/service` */
  readonly name: string
  readonly dir: string
  readonly savedMs: number
}

const keptMs = 7 * 24 * 3_600_000
/** A service that keeps crashing must not fill the disk. */
const copiesPerServiceMax = 10
const draftSuffix = '.partial'
const unit = { operation: 'saving a discarded database' }

/** Relative to the data directory. */
export function savedDirOf(appName: string, fnName: string): string {
  const encode = (name: string) => encodeURIComponent(name).replace(/^\./, '%2E')
  return join('discarded', encode(appName), encode(fnName))
}

export class SavedDatabases implements Disposable {
  readonly #deps: SavedDatabasesDeps
  readonly #lock = new Serial()
  /** Oldest first. */
  #copies: readonly Copy[] = []
  #cancelExpiry: (() => void) | undefined
  #isClosed = false

  constructor(deps: SavedDatabasesDeps) {
    this.#deps = deps
    this.#expireSoon()
  }

  /** See `SaveLeftFiles`. */
  save(files: LeftFiles): Promise<string | undefined> {
    return this.#save(files, this.#deps.volumePathsOf(files.fnId))
  }

  /** A crash of fnd may have kept a new volume from adopting the files, so its paths count too. */
  saveAfterCrash(files: LeftFiles): Promise<string | undefined> {
    return this.#save(files, [])
  }

  async #save(files: LeftFiles, volumePaths: readonly string[]): Promise<string | undefined> {
    const { log } = this.#deps
    const { appName: app, fnName: fn } = files
    try {
      const { database } = await findWritten(files.dirs, files.cwd)
      if (database === undefined || pathsOutside([database], volumePaths).length === 0)
        return undefined
      const dir = await this.#lock.run(() => this.#store(files, database))
      log.warn({ app, fn, database, dir }, 'saved a database that was outside a volume')
      return `${database} was outside a volume, and is saved for seven days in ${dir}`
    } catch (cause) {
      if (!(cause instanceof FndError || isSystemError(cause))) reportFault(cause, unit)
      const reason = String(Object(cause).detail ?? Object(cause).message)
      log.error({ app, fn, reason }, 'cannot save a database that was outside a volume')
      return `a database outside a volume is lost, because it could not be saved: ${reason}`
    }
  }

  warnings(): Warning[] {
    const present = this.#copies.filter(({ dir }) => existsSync(dir))
    return Array.from(
      Map.groupBy(present, ({ name }) => name),
      ([name, copies]) => {
        const [{ dir = '' } = {}] = copies
        return {
          code: 'database-saved',
          message: `${name} has lost a database outside its volumes; it is saved for seven days in ${copies.length === 1 ? dir : dirname(dir)}`,
          subject: name,
          hint: 'to use it again, copy it into a volume with fnd volumes cp; or delete that directory',
          expected: true,
        }
      },
    )
  }

  [Symbol.dispose](): void {
    this.#isClosed = true
    this.#cancelExpiry?.()
  }

  async #store(files: LeftFiles, database: string): Promise<string> {
    const { dataDir, clock } = this.#deps
    const { copyLeftFiles } = await import('./left-files-copy.ts')
    const parent = join(dataDir, savedDirOf(files.appName, files.fnName))
    const dir = join(parent, new Date(clock.nowMs()).toISOString().replaceAll(':', '-'))
    const draft = dir + draftSuffix
    try {
      await makeDir(draft, 0o700)
      await copyLeftFiles(files, database, draft)
      await rename(draft, dir)
      await fsyncDir(parent)
      await limitCopies(parent)
    } finally {
      await rm(draft, { recursive: true, force: true })
      await this.#expire()
    }
    return dir
  }

  #expireSoon(): void {
    contain(unit, () => this.#lock.run(() => this.#expire()))
  }

  /** Also removes the drafts that a crash has left. */
  async #expire(): Promise<void> {
    const { dataDir, clock } = this.#deps
    const isDue = ({ dir, savedMs }: Copy) =>
      dir.endsWith(draftSuffix) || savedMs + keptMs <= clock.nowMs()
    const all = listCopies(join(dataDir, 'discarded'))
    this.#copies = all.filter(one => !isDue(one))
    for (const { dir } of all.filter(isDue)) {
      await rm(dir, { recursive: true, force: true })
      // These fail while the service or the app has other copies.
      for (const parent of [dirname(dir), dirname(dirname(dir))])
        await rmdir(parent).catch(() => undefined)
    }
    this.#cancelExpiry?.()
    const [oldest] = this.#copies
    if (oldest === undefined || this.#isClosed) return
    const delayMs = Math.min(keptMs, oldest.savedMs + keptMs - clock.nowMs())
    this.#cancelExpiry = clock.after(Math.max(0, delayMs), () => this.#expireSoon())
  }
}

function namesIn(dir: string): string[] {
  return ignoreCodes(['ENOENT', 'ENOTDIR'], () => readdirSync(dir).sort()) ?? []
}

/** Leaves out names that fnd has not given, so that a copy which was renamed stays. */
function listCopies(root: string): Copy[] {
  const copies = namesIn(root).flatMap(app =>
    namesIn(join(root, app)).flatMap(fn =>
      namesIn(join(root, app, fn)).map(time => ({
        name: querystring.unescape(`${app}/${fn}`),
        dir: join(root, app, fn, time),
        savedMs: timeOf(time),
      })),
    ),
  )
  return copies.filter(one => one.savedMs > 0).sort((a, b) => a.savedMs - b.savedMs)
}

function timeOf(name: string): number {
  const [, day, time = ''] = /^([\d-]{10})T([\d.-]{12}Z)(?:\.partial)?$/.exec(name) ?? []
  return day === undefined ? Number.NaN : Date.parse(`${day}T${time.replaceAll('-', ':')}`)
}

/**
 * After a crash, the first copy has the data, and later ones have databases that began empty. So
 * the smallest copy goes, and among equals the later one, but never the newest.
 */
async function limitCopies(parent: string): Promise<void> {
  const dirs = namesIn(parent).flatMap(name => (timeOf(name) > 0 ? join(parent, name) : []))
  if (dirs.length <= copiesPerServiceMax) return
  let smallest = { path: '', bytes: Infinity }
  for (const path of dirs.slice(0, -1)) {
    const { bytes } = await findWritten([{ path, label: '' }])
    if (bytes <= smallest.bytes) smallest = { path, bytes }
  }
  await rm(smallest.path, { recursive: true, force: true })
}
