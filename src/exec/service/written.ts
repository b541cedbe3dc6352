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
  /** A file that is neither a cache nor temporary; a database if there is one. */
  dataFile: string | undefined
}

const disposableDir =
  /(?:^|\/)(?:node_modules|[\w.-]*caches?_*|\.(?:next|nuxt|npm|bun)|logs?|sessions?|\.?te?mp)\//i
const generatedDir = /^(?:dist|build|storage\/framework)\//
const disposableFile = /\.(?:log|pid|lock|te?mp|cache|pyc|tsbuildinfo)$/i
const database = /\.(?:db3?|sqlite3?|s3db|duckdb|[lmr]db|nedb|realm|aof)$/i

export function looksLikeData(path: string): boolean {
  return ![disposableDir, generatedDir, disposableFile].some(pattern => pattern.test(path))
}

const depthMax = 64

/** `cwd` is the project's directory in its bundle, to which the name of a file is relative. */
export async function findWritten(dirs: readonly WritableDir[], cwd = '.'): Promise<Written> {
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
      const shown = (label.startsWith(`${cwd}/`) ? label.slice(cwd.length + 1) : label) + name
      if (size === 0 || !looksLikeData(shown)) return
      if (written.dataFile === undefined || database.test(name)) {
        written.dataFile = shown.replace(/\p{Cc}/gu, '?')
      }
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
