/** Looks into a PostgreSQL data directory that its server may be changing. No link is followed. */
import { type Dirent, lstatSync, readdirSync } from 'node:fs'
import { ignoreCodes } from '../../base/errors.ts'
import { latestTimeOf } from '../disk/system.ts'
import { Handle, readFully } from '../disk/walk.ts'
import { type Facts, heldDirs } from './decide.ts'
import {
  type Control,
  controlBytes,
  isPageAt,
  parseControl,
  segmentNameOf,
  segmentOf,
  walHeaderBytes,
  walPageBytes,
} from './formats.ts'

export const controlPath = 'global/pg_control'

/** The files of relations, and the few others that PostgreSQL keeps beside them. */
const tablePattern =
  /^((t\d+_)?\d+(_(fsm|vm|init))?(\.\d+)?|PG_VERSION|pg_(control|filenode\.map|internal\.init).*)$/
const temporaryDir = 'pgsql_tmp'
/** The deepest files are those of `base/1` or `pg_logical/mappings`. */
const depthMax = 3

/** Paths are relative to the data directory. What cannot be read counts as missing. */
export class DataDirectory implements Disposable {
  readonly controlData: Buffer
  readonly control: Control | undefined
  readonly #handles = new DisposableStack()
  readonly #dirs = new Map<string, Handle | undefined>()
  readonly #plainDirs: Set<string>

  /**
   * `path` is the directory's path in the index. `plainDirs` remembers the directories that had
   * only PostgreSQL's own files, by inode and time, so that a pause need not list them again.
   */
  constructor(files: string, path: string, plainDirs = new Set<string>()) {
    this.#plainDirs = plainDirs
    let dir: Handle | undefined = this.#handles.use(new Handle(files))
    for (const name of path.split('/').slice(1)) dir = this.#enter(dir, name)
    this.#dirs.set('', dir)
    using file = this.#open('global', 'pg_control')
    this.controlData = read(file?.open(), 0, controlBytes + 1)
    this.control = parseControl(this.controlData)
  }

  /** `firstSegment` defaults to the one at which a crash recovery would begin. */
  facts(firstSegment?: number): Facts {
    const { control } = this
    const top = this.#list('')
    const namesIn = (dir: string) => this.namesIn(dir).map(name => `${dir}/${name}`)
    const configuration = top.flatMap(({ name }) => (name.endsWith('.conf') ? name : []))
    const inodes = heldDirs.map(name => this.#dir(name)?.inode)
    const databases = this.namesIn('base').filter(name => name !== temporaryDir)
    return {
      control,
      top: Object.fromEntries(top.map(entry => [entry.name, typeOf(entry)])),
      hasTablespaces: this.namesIn('pg_tblspc').length > 0,
      hasSummaries: this.namesIn('pg_wal/summaries').length > 0,
      foreignPath: this.#findForeignPath(),
      lastSegment:
        control && this.#lastSegment(control, firstSegment ?? segmentOf(control, control.redoLsn)),
      marks: {
        server: this.#markOf(['postmaster.pid', 'postmaster.opts']) + inodes,
        configuration: this.#markOf([...configuration.sort(), ...namesIn('conf.d')]),
        // A tablespace that has come and gone is still in the WAL, and stops a recovery elsewhere.
        databases: this.#markOf(['pg_tblspc']) + databases,
        slots: this.#markOf(namesIn('pg_replslot').map(slot => `${slot}/state`)),
        prepared: this.#markOf(namesIn('pg_twophase')),
      },
    }
  }

  /** Sorted. */
  namesIn(dir: string): string[] {
    return this.#list(dir)
      .map(({ name }) => name)
      .sort()
  }

  /** Everything in the held directories, except the WAL. */
  dataPaths(): string[] {
    const below = (dir: string, depth: number): string[] =>
      this.#list(dir).flatMap(entry => {
        const path = `${dir}/${entry.name}`
        const descends = entry.isDirectory() && depth < depthMax
        return descends ? [path, ...below(path, depth + 1)] : path
      })
    return heldDirs.flatMap(dir => (dir === 'pg_wal' ? [] : below(dir, 2)))
  }

  /**
   * An offset in a begun segment at which a page has not been written. Recovery would stop there
   * at the latest, so what follows need not be copied.
   */
  writtenBytesOf(control: Control, segment: number): number {
    using file = this.#open('pg_wal', segmentNameOf(control, segment))
    const fd = file?.open()
    let [written, unwritten] = [0, control.segmentBytes / walPageBytes]
    while (unwritten - written > 1) {
      const page = Math.floor((written + unwritten) / 2)
      if (hasPage(fd, control, segment, page)) written = page
      else unwritten = page
    }
    return unwritten * walPageBytes
  }

  [Symbol.dispose](): void {
    this.#handles.dispose()
  }

  #lastSegment(control: Control, first: number): number | undefined {
    for (let segment = first; ; segment++) {
      using file = this.#open('pg_wal', segmentNameOf(control, segment))
      const isBegun =
        file?.stats.size === control.segmentBytes && hasPage(file.open(), control, segment, 0)
      if (!isBegun) return segment === first ? undefined : segment - 1
    }
  }

  #findForeignPath(): string | undefined {
    const databases = this.#list('base').filter(({ name }) => name !== temporaryDir)
    const other = databases.find(entry => !entry.isDirectory() || !/^\d+$/.test(entry.name))
    if (other !== undefined) return `base/${other.name}`
    for (const dir of ['global', ...databases.map(({ name }) => `base/${name}`)]) {
      const name = this.#findForeignName(dir)
      if (name !== undefined) return `${dir}/${name}`
    }
    return undefined
  }

  #findForeignName(dir: string): string | undefined {
    const stats = this.#dir(dir)?.stats
    if (stats === undefined) return undefined
    const stamp = `${stats.dev} ${stats.ino} ${stats.ctimeMs}`
    if (this.#plainDirs.has(stamp)) return undefined
    // A change within the same tick would keep the time.
    const hasRested = latestTimeOf(stats.ctimeMs) < Date.now()
    const found = this.#list(dir).find(one => !one.isFile() || !tablePattern.test(one.name))
    if (found === undefined && hasRested) this.#plainDirs.add(stamp)
    return found?.name
  }

  #markOf(paths: readonly string[]): string {
    const marks = paths.map(path => {
      const at = path.lastIndexOf('/')
      const onDisk = this.#dir(path.slice(0, Math.max(0, at)))?.pathOf(path.slice(at + 1))
      const stats = onDisk && ignoreUnreadable(() => lstatSync(onDisk))
      return [path, stats?.ino, stats?.size, stats?.ctimeMs]
    })
    return marks.join()
  }

  #list(dir: string): Dirent[] {
    const path = this.#dir(dir)?.pathOf('.')
    const options = { withFileTypes: true, encoding: 'latin1' } as const
    return (path && ignoreUnreadable(() => readdirSync(path, options))) ?? []
  }

  #open(dir: string, name: string): Handle | undefined {
    const file = ignoreUnreadable(() => this.#dir(dir)?.child(name))
    if (file?.stats.isFile()) return file
    file?.[Symbol.dispose]()
    return undefined
  }

  #dir(path: string): Handle | undefined {
    if (!this.#dirs.has(path)) {
      const at = path.lastIndexOf('/')
      this.#dirs.set(
        path,
        this.#enter(this.#dir(path.slice(0, Math.max(0, at))), path.slice(at + 1)),
      )
    }
    return this.#dirs.get(path)
  }

  #enter(parent: Handle | undefined, name: string): Handle | undefined {
    const child = this.#handles.use(ignoreUnreadable(() => parent?.child(name)))
    return child?.stats.isDirectory() ? child : undefined
  }
}

function ignoreUnreadable<T>(task: () => T): T | undefined {
  return ignoreCodes(['ENOENT', 'EACCES'], task)
}

function read(fd: number | undefined, offset: number, bytes: number): Buffer {
  const data = Buffer.alloc(bytes)
  return data.subarray(0, fd === undefined ? 0 : readFully(fd, data, offset))
}

function hasPage(fd: number | undefined, control: Control, segment: number, page: number): boolean {
  const offset = page * walPageBytes
  return isPageAt(read(fd, offset, walHeaderBytes), segment * control.segmentBytes + offset)
}

function typeOf(entry: Dirent): Facts['top'][string] {
  if (entry.isDirectory()) return 'directory'
  return entry.isFile() ? 'file' : 'other'
}
