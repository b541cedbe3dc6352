/** Lists what a mounted folder has, and finds out whether that can be uploaded. Pure. */

import { basename, extname, resolve } from 'node:path'
import ignore, { type Ignore } from 'ignore'
import type { Disk } from '../disk.ts'
import { anyOf } from '../patterns.ts'

const placeholder = /^(?:\.(?:git)?keep|\.gitignore|\.placeholder|\.empty|\.DS_Store|Thumbs\.db)$/i
/** A database's files belong together, so a deploy must not update them one by one. */
const databaseFile = anyOf(String.raw`
  PG_VERSION ibdata1 aria_log_control WiredTiger mongod\.lock dump\.rdb appendonly\.aof.*
  node\.lock \.minio\.sys \.erlang\.cookie MANIFEST-\d+ .*\.(db|sqlite3?)-wal`)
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
}

/** `skipped` are relative paths that are not uploaded with this folder. */
export function inspectFolder(disk: Disk, path: string, skipped: readonly string[] = []): Contents {
  const rules = ignoreRulesOf(disk, path)
  const [pending, paths]: [string[], string[]] = [[''], []]
  let isEmpty = true
  let obstacle: string | undefined
  for (const folder of pending) {
    const listed = disk.list(resolve(path, folder))
    if (listed === undefined) obstacle ??= `${folder || 'it'} cannot be read`
    const entries = (listed ?? [])
      .filter(({ name }) => !placeholder.test(name) && !skipped.includes(folder + name))
      .filter(({ name, isFolder }) => !rules?.ignores(folder + name + (isFolder ? '/' : '')))
    for (const { name, isFolder } of entries) {
      paths.push(folder + name)
      if (databaseFile.test(name)) obstacle ??= `it has ${folder}${name}`
      if (isFolder && !packagesFolder.test(name)) pending.push(`${folder}${name}/`)
      else isEmpty = false
    }
    if (paths.length > entriesMax)
      return { isEmpty: false, paths, obstacle: obstacle ?? `it has over ${entriesMax} files` }
  }
  return { isEmpty: isEmpty && obstacle === undefined, obstacle, paths }
}

function ignoreRulesOf(disk: Disk, folder: string): Ignore | undefined {
  const text = readSmallText(disk, resolve(folder, '.fndignore'))
  return text === undefined ? undefined : ignore().add(text)
}

/** Undefined if the file is missing, large or unreadable. The upload reports the last of these. */
export function readSmallText(disk: Disk, path: string): string | undefined {
  try {
    return new TextDecoder().decode(disk.read(path))
  } catch {
    return undefined
  }
}

/** Docker makes a folder of a missing file, which then fails in obscure ways. */
export function isNamedLikeFile(path: string): boolean {
  return fileEnding.test(extname(path).slice(1)) || ['Caddyfile', '.env'].includes(basename(path))
}
