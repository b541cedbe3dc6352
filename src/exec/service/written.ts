/** Measures what an instance has written, and finds files that its owner would want to keep. */
import { constants } from 'node:fs'
import { lstat, open, readdir } from 'node:fs/promises'
import { isSystemError } from '../process/libc.ts'

export interface WritableDir {
  /** A path that the instance cannot redirect. */
  readonly path: string
  /** Precedes the names of its files in messages. */
  readonly label: string
  /** Files that have not changed since this time were deployed. */
  readonly sinceMs?: number
}

export interface Written {
  bytes: number
  /** The first file that looks like a database or an upload. */
  dataFile: string | undefined
}

const disposable = /(?:^|\/)(?:node_modules|[\w.-]*cache_*|\.next|\.nuxt|logs?|sessions?)\//i
const database = /\.(?:db3?|sqlite3?|s3db|duckdb|[lmr]db|nedb|realm|aof)(?:-wal|-journal)?$/i
const dataDir = /(?:^|\/)\.?(?:uploads?|media|attachments|avatars|data|db|database|storage\/app)\//i
const dataFile = /(?:^|\/)(?:db|data|database|store|flows)\.(?:json|ya?ml|csv)$/i

export function looksLikeData(path: string): boolean {
  if (disposable.test(path) || /^(?:\/tmp|dist|build)\/|\.(?:log|pid|lock)$/.test(path))
    return false
  return database.test(path) || dataDir.test(path) || dataFile.test(path)
}

const depthMax = 64

export async function findWritten(dirs: readonly WritableDir[]): Promise<Written> {
  const written: Written = { bytes: 0, dataFile: undefined }
  // Each step is relative to an open directory, so that a link cannot lead the walk elsewhere.
  const visit = async (path: string, label: string, sinceMs: number, depth: number) => {
    await using dir = await open(path, constants.O_DIRECTORY | constants.O_NOFOLLOW)
    const base = `/proc/self/fd/${dir.fd}`
    const entries = await readdir(base, { withFileTypes: true })
    const measure = async (name: string) => {
      const { blocks, size, ctimeMs } = await lstat(`${base}/${name}`)
      if (ctimeMs <= sinceMs) return
      written.bytes += blocks * 512
      if (size > 0 && looksLikeData(label + name)) written.dataFile ??= label + name
    }
    const files = entries.filter(entry => entry.isFile())
    await Promise.all(files.map(({ name }) => measure(name).catch(ignoreChange)))
    for (const { name } of entries.filter(entry => entry.isDirectory() && depth < depthMax)) {
      await visit(`${base}/${name}`, `${label}${name}/`, sinceMs, depth + 1).catch(ignoreChange)
    }
  }
  for (const { path, label, sinceMs = 0 } of dirs) {
    await visit(path, label, sinceMs, 0).catch(ignoreChange)
  }
  return written
}

/** The instance removes and renames files meanwhile. */
function ignoreChange(cause: unknown): void {
  if (!isSystemError(cause)) throw cause
}
