/** Tells project files from data that a service has written. Pure. */

import { basename, extname, resolve } from 'node:path'
import type { Disk } from '../disk.ts'
import { anyOf } from '../patterns.ts'

const placeholder = /^(?:\.(?:git)?keep|\.gitignore|\.placeholder|\.empty|\.DS_Store|Thumbs\.db)$/i
const serverFile = anyOf(String.raw`
  PG_VERSION ibdata1 aria_log_control WiredTiger mongod\.lock dump\.rdb appendonly\.aof.*
  node\.lock \.minio\.sys \.erlang\.cookie MANIFEST-\d+ .*\.(db|sqlite3?)-wal`)
/** A service that cannot write to one of these only looks things up in it. */
const dataFile = /^acme\.json$|\.(?:db|sqlite3?|duckdb|mdb|mdf|bolt)$/i
/** The last word of a path. */
const dataName = anyOf(`
  .*data datadir db database uploads? media mediafiles storage attachments backups? logs?
  library letsencrypt content volumes?`)
const dataTarget = /^\/(?:var\/(?:lib|log|opt)\/|(?:data|bitnami)(?:\/|$))/
const setupTarget = /^\/etc\/(?!letsencrypt)|init(?:db)?\.d(?:\/|$)|\/(?:dashboards|provisioning)$/
const fileEnding = anyOf(`
  conf cnf cfg ini toml ya?ml json xml env sh sql js py php rb html txt pem crt key properties
  template db sqlite3?`)
const entriesMax = 50_000

export interface Contents {
  /** It has nothing but folders and placeholders. */
  readonly isEmpty: boolean
  /** Why it looks like live data. */
  readonly evidence?: string | undefined
}

/** `writtenAt` has the paths at which services mount it without `ro`. */
export function inspectFolder(disk: Disk, path: string, writtenAt: readonly string[]): Contents {
  const pending = ['']
  let isEmpty = true
  let count = 0
  for (const below of pending) {
    const entries = disk.list(resolve(path, below))
    if (entries === undefined)
      return { isEmpty: false, evidence: `${below || 'it'} cannot be read` }
    for (const { name, isFolder } of entries.filter(one => !placeholder.test(one.name))) {
      if (serverFile.test(name) || (!isFolder && isDataFile(name, writtenAt)))
        return { isEmpty: false, evidence: `it has ${below}${name}` }
      if (isFolder && !/^(?:node_modules|\.git|\.?venv|vendor)$/.test(name))
        pending.push(`${below}${name}/`)
      else isEmpty = false
    }
    count += entries.length
    if (count > entriesMax) return { isEmpty: false, evidence: `it has over ${entriesMax} files` }
  }
  const target = writtenAt
    .filter(one => !setupTarget.test(one))
    .find(
      one =>
        dataTarget.test(one) || [one, path].some(it => dataName.test(it.replace(/.*[\W_]/, ''))),
    )
  return { isEmpty, evidence: target && `it has files, and is writable at ${target}` }
}

export function isDataFile(path: string, writtenAt: readonly string[]): boolean {
  return writtenAt.length > 0 && [serverFile, dataFile].some(one => one.test(basename(path)))
}

/** Docker makes a folder of a missing file, which then fails in obscure ways. */
export function isNamedLikeFile(path: string): boolean {
  return fileEnding.test(extname(path).slice(1)) || ['Caddyfile', '.env'].includes(basename(path))
}
