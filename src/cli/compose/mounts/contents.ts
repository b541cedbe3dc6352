/** Lists what a mounted folder has, and finds out whether that can be uploaded. Pure. */

import { basename, extname, resolve } from 'node:path'
import { lenientTextOf } from '../../../base/text.ts'
import { IgnoreRules } from '../../../bundler/ignore-rules.ts'
import type { Disk } from '../disk.ts'
import { anyOf } from '../patterns.ts'
import type { Stack } from '../spec/stack.ts'

/** The files that a project has only so that git keeps their folder. */
const keeper = /^\.(?:(?:git)?keep|gitignore|placeholder|empty)$/i
const placeholder = new RegExp(`${keeper.source}|^(?:\\.DS_Store|Thumbs\\.db)$`, 'i')
/** These show that a folder is the data directory of a server. */
const serverFile = anyOf(String.raw`
  PG_VERSION ibdata1 aria_log_control WiredTiger mongod\.lock dump\.rdb appendonly\.aof.*
  node\.lock \.minio\.sys \.erlang\.cookie MANIFEST-\d+`)
const sqliteLog = anyOf(String.raw`.*\.(db|sqlite3?)-wal`)
const packagesFolder = /^(?:node_modules|\.git|\.?venv|vendor)$/
const fileEnding = anyOf(`
  conf cnf cfg ini toml ya?ml json xml env sh sql js py php rb html txt pem crt key properties
  template db sqlite3?`)
const entriesMax = 50_000

export interface Contents {
  /** The folder has nothing but folders and placeholders. */
  readonly isEmpty: boolean
  /** Why the folder should not be uploaded. */
  readonly obstacle?: string | undefined
  /** Relative paths, each folder before its content. Installed packages are left out. */
  readonly paths: readonly string[]
  /** The subfolders with a file such as `.gitkeep`, and those above them, except a database's. */
  readonly keptFolders: readonly string[]
}

/** `skipped` are relative paths that are not uploaded with this folder. */
export function inspectFolder(
  { dir, reading: { disk } }: Stack,
  path: string,
  skipped: readonly string[] = [],
): Contents {
  const rules = new IgnoreRules(path, dir, file => readSmallText(disk, file))
  const [pending, paths]: [string[], string[]] = [[''], []]
  const [kept, databases]: [string[], string[]] = [[], []]
  let isEmpty = true
  let obstacle: string | undefined
  for (const folder of pending) {
    const listed = disk.list(resolve(path, folder))
    if (listed === undefined) obstacle ??= `${folder || 'it'} cannot be read`
    if (listed?.some(({ name }) => keeper.test(name))) kept.push(folder)
    if (listed?.some(({ name }) => serverFile.test(name))) databases.push(folder)
    const entries = (listed ?? [])
      .filter(({ name }) => !placeholder.test(name) && !skipped.includes(folder + name))
      .filter(({ name, isFolder }) => !rules.ignores(resolve(path, folder, name), isFolder))
    for (const { name, isFolder } of entries) {
      paths.push(folder + name)
      // A database's files belong together, so a deploy must not update them one by one.
      if (serverFile.test(name) || sqliteLog.test(name)) obstacle ??= `it has ${folder}${name}`
      if (isFolder && !packagesFolder.test(name)) pending.push(`${folder}${name}/`)
      else isEmpty = false
    }
    if (paths.length <= entriesMax) continue
    obstacle ??= `it has over ${entriesMax} files`
    break
  }
  const keptFolders = withParents(kept.filter(one => !databases.some(it => one.startsWith(it))))
  return { isEmpty: isEmpty && obstacle === undefined, obstacle, paths, keptFolders }
}

/** Each of `folders` ends in a slash, except the top, which is left out. */
function withParents(folders: readonly string[]): string[] {
  const steps = folders.flatMap(one =>
    Array.from(one.matchAll(/\//g), at => one.slice(0, at.index)),
  )
  return [...new Set(steps)]
}

/** Undefined if the file is missing, large or unreadable. The upload reports the last of these. */
export function readSmallText(disk: Disk, path: string): string | undefined {
  try {
    return lenientTextOf(disk.read(path))
  } catch {
    return undefined
  }
}

/** Docker makes a folder of a missing file, which then fails in obscure ways. */
export function isNamedLikeFile(path: string): boolean {
  return fileEnding.test(extname(path).slice(1)) || ['Caddyfile', '.env'].includes(basename(path))
}
