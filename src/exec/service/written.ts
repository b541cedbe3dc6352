/** Measures what an instance has written, and finds files that its owner would want to keep. */
import { constants } from 'node:fs'
import { lstat, open, readdir } from 'node:fs/promises'
import { sqliteHeader } from '../../base/files/sqlite-file.ts'
import { isSystemError } from '../../linux/errors.ts'
import { type ImageLayers, isFromImage, layersBelow } from './layers.ts'

export interface WritableDir {
  /** A path that the instance cannot redirect. */
  readonly path: string
  /** Precedes the names of its files in messages. */
  readonly label: string
  /** Files that have not changed since this time were deployed. */
  readonly sinceMs?: number
  /**
   * The path as the instance sees it, with `.` for the project. Absent if no volume can be inside.
   */
  readonly seenAt?: string
  /** For the upper layer of an overlay: fnd's path of that overlay, while the instance runs. */
  readonly overlay?: string
  /** For the upper layer of a container: the layers below it. */
  readonly layers?: ImageLayers
  /** The directory is for temporary files, and the kernel limits its size, so scans skip it. */
  readonly isUnwatched?: boolean
  /** The directory is on the file system whose size is `--disk`. */
  readonly isLimited?: boolean
  /** Matches the labelled paths of further files that are not data. */
  readonly disposable?: RegExp
}

export interface WrittenFile {
  readonly path: string
  readonly bytes: number
}

export interface Written {
  bytes: number
  largest: WrittenFile | undefined
  /** The parts of sparse files that take no space yet. */
  holeBytes: number
  /** A file that is neither a cache nor temporary; a database if there is one. */
  dataFile: string | undefined
  database: string | undefined
  /** The time of the last change to a file, or 0 if there is none. */
  changedMs: number
}

const disposableDir =
  /(?:^|\/)(?:node_modules|[\w.-]*caches?_*|\.(?:next|nuxt|npm|bun)|logs?|sessions?|\.?te?mp)\//i
const generatedDir = /^(?:dist|build|storage\/framework)\//
const disposableFile = /\.(?:log|pid|lock|te?mp|cache|pyc|tsbuildinfo)$/i
const database = /\.(?:db3?|sqlite3?|s3db|duckdb|[lmr]db|nedb|realm|aof)$/i
/** These file names mark the directories of PostgreSQL, MySQL, MongoDB and LevelDB. */
const databaseMarker = /^(?:PG_VERSION|ibdata1|WiredTiger|MANIFEST-\d{6})$/
/** A SQLite file may have any name, but it consists of whole pages. */
const pageBytesMin = 512
const headerReadsMax = 32

export function looksLikeData(path: string): boolean {
  return ![disposableDir, generatedDir, disposableFile].some(pattern => pattern.test(path))
}

export function isNamedLikeDatabase(path: string): boolean {
  return database.test(path) || databaseMarker.test(path.slice(path.lastIndexOf('/') + 1))
}

const depthMax = 64

/** `path` is valid only during the call, and the instance may have replaced it with a link. */
export interface WrittenEntry {
  readonly path: string
  /** The path that messages show. */
  readonly shown: string
  readonly isEmptyDirectory: boolean
}

export interface WrittenVisitor {
  readonly onDir?: (path: string) => void
  /** Gets all that is outside the directories of caches, because a database needs its logs. */
  readonly onEntry?: (entry: WrittenEntry) => void | Promise<void>
}

/** `cwd` is the project's directory in its bundle, to which the name of a file is relative. */
export async function findWritten(
  dirs: readonly WritableDir[],
  cwd = '.',
  { onDir, onEntry }: WrittenVisitor = {},
): Promise<Written> {
  const written: Written = {
    bytes: 0,
    largest: undefined,
    holeBytes: 0,
    dataFile: undefined,
    database: undefined,
    changedMs: 0,
  }
  let headerReads = 0
  // Each step is relative to an open directory, so that a link cannot lead the walk elsewhere.
  const visit = async (top: WritableDir, path: string, below: string, depth: number) => {
    const { sinceMs = 0, layers } = top
    const label = top.label + below
    onDir?.(`${top.path}/${below}`.slice(0, -1))
    await using dir = await open(path, constants.O_DIRECTORY | constants.O_NOFOLLOW)
    const base = `/proc/self/fd/${dir.fd}`
    const entries = await readdir(base, { withFileTypes: true })
    const prefix = label.startsWith(`${cwd}/`) ? label.slice(cwd.length + 1) : label
    const report = (name: string) =>
      disposableDir.test(prefix) || top.disposable?.test(prefix)
        ? undefined
        : onEntry?.({ path: `${base}/${name}`, shown: prefix + name, isEmptyDirectory: !name })
    if (entries.length === 0 && depth > 0) await report('')
    const measure = async (name: string) => {
      const stats = await lstat(`${base}/${name}`)
      const { blocks, size, ctimeMs } = stats
      if (ctimeMs <= sinceMs || (layers && (await isFromImage(layers, name, stats)))) return
      written.bytes += blocks * 512
      written.holeBytes += Math.max(0, size - blocks * 512)
      written.changedMs = Math.max(written.changedMs, ctimeMs)
      const shown = prefix + name
      await report(name)
      const printable = shown.replace(/\p{Cc}/gu, '?')
      if (blocks * 512 > (written.largest?.bytes ?? 0))
        written.largest = { path: printable, bytes: blocks * 512 }
      if (size === 0 || !looksLikeData(shown) || top.disposable?.test(shown)) return
      written.dataFile ??= printable
      if (isNamedLikeDatabase(name)) written.database ??= printable
      else if (size % pageBytesMin === 0 && headerReads < headerReadsMax) {
        headerReads += 1
        if (await hasSqliteHeader(`${base}/${name}`)) written.database ??= printable
      }
    }
    const files = entries.filter(entry => entry.isFile())
    await Promise.all(files.map(({ name }) => measure(name).catch(ignoreChange)))
    for (const { name } of entries.filter(entry => entry.isDirectory() && depth < depthMax)) {
      const inner = layers ? { ...top, layers: await layersBelow(layers, name) } : top
      await visit(inner, `${base}/${name}`, `${below}${name}/`, depth + 1).catch(ignoreChange)
    }
  }
  for (const top of dirs) await visit(top, top.path, '', 0).catch(ignoreChange)
  return { ...written, dataFile: written.database ?? written.dataFile }
}

async function hasSqliteHeader(path: string): Promise<boolean> {
  // The instance may have put a link or a pipe in the file's place.
  await using file = await open(path, constants.O_NOFOLLOW | constants.O_NONBLOCK)
  const { buffer } = await file.read(Buffer.alloc(sqliteHeader.length), 0, sqliteHeader.length, 0)
  return buffer.toString('latin1') === sqliteHeader
}

/** Ignores system errors, because the instance removes and renames files during a scan. */
function ignoreChange(cause: unknown): void {
  if (!isSystemError(cause)) throw cause
}
