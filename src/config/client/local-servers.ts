/**
 * Lets the CLI find the user's servers on this machine. A running server writes a record with its
 * URL and data directory. The record holds no secret: the token stays in the data directory. The
 * modes 0700 and 0600 keep other users from planting a record.
 */

import {
  accessSync,
  chmodSync,
  constants,
  mkdirSync,
  readdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  statSync,
} from 'node:fs'
import { join } from 'node:path'
import { ignoreCodes } from '../../base/errors.ts'
import { readTextIfExists, replaceFile } from '../../base/files/fsync.ts'
import { tryParseJson } from '../../base/parse/json-text.ts'
import * as is from '../../base/shape.ts'
import { isThisHost } from '../this-host.ts'

export type ServerRecord = is.Infer<typeof isRecord>
const isRecord = is.object({
  url: is.where(is.text, url => URL.canParse(url)),
  /** Set if the admin API has an address of its own. */
  adminUrl: is.optional(is.text),
  pid: is.number,
  dataDir: is.text,
  /** The process's start time from /proc, which guards against pid reuse. */
  startedAt: is.text,
})

const unreadableCodes = ['ENOENT', 'EACCES', 'ENOTDIR']

/** Writes the record. Returns a function that removes it, which the server calls on exit. */
export function announceServer(
  stateDir: string,
  server: Omit<ServerRecord, 'startedAt'>,
): () => void {
  const dir = join(stateDir, 'servers')
  if (!makeOwnDir(dir)) return () => undefined
  // Only one server at a time can use a data directory, so its path is the key.
  const hash = new Bun.CryptoHasher('sha256').update(server.dataDir).digest('hex')
  const path = join(dir, `${hash.slice(0, 16)}.json`)
  const record: ServerRecord = { ...server, startedAt: processStart(server.pid) ?? '' }
  replaceFile(path, `${JSON.stringify(record)}\n`, { sync: 'none', isShared: true })
  return () => {
    // Another server may have taken over the data directory, and the record with it.
    if (readRecord(path)?.pid === server.pid) rmSync(path, { force: true })
  }
}

/**
 * Returns false if the user's home is not writable, as in a container with a read-only root. The
 * server still runs, but the CLI then needs its URL and token.
 */
function makeOwnDir(dir: string): boolean {
  try {
    mkdirSync(dir, { recursive: true, mode: 0o700 })
    chmodSync(dir, 0o700)
    accessSync(dir, constants.W_OK)
    return true
  } catch (cause) {
    const { code = '' } = cause as NodeJS.ErrnoException
    if (!['EACCES', 'EPERM', 'EROFS', 'ENOENT', 'ENOTDIR', 'EEXIST'].includes(code)) throw cause
    return false
  }
}

/** Returns the records of the servers that are running. */
export function findServers(stateDir: string, mayBeForeign = false): ServerRecord[] {
  const dir = join(stateDir, 'servers')
  let names: string[]
  try {
    if (!mayBeForeign && statSync(dir).uid !== process.getuid?.()) return []
    names = readdirSync(dir).filter(name => name.endsWith('.json'))
  } catch (cause) {
    // No server of this user can have announced itself in a directory that the user cannot enter.
    const { code = '' } = cause as NodeJS.ErrnoException
    if (unreadableCodes.includes(code)) return []
    throw cause
  }
  return names
    .map(name => readRecord(join(dir, name)))
    .filter(record => record !== undefined)
    .filter(record => processStart(record.pid) === record.startedAt)
}

/**
 * Finds the server that runs on `dataDir`, by its record there or in one of `stateDirs`. The record
 * in the data directory may be another user's, because the caller has chosen that directory.
 */
export function findServerOfData(
  dataDir: string,
  stateDirs: readonly string[],
): ServerRecord | undefined {
  const realOf = (path: string) => ignoreCodes(unreadableCodes, () => realpathSync(path))
  const wanted = realOf(dataDir)
  if (wanted === undefined) return undefined
  const records = [...stateDirs.flatMap(dir => findServers(dir)), ...findServers(dataDir, true)]
  return records.find(record => realOf(record.dataDir) === wanted)
}

/** Finds this user's local server that listens at `url`, if any. */
export function findServer(stateDir: string, url: string): ServerRecord | undefined {
  const wanted = new URL(url)
  if (!isThisHost(wanted.hostname)) return undefined
  const isWanted = (own: URL | null) =>
    own?.protocol === wanted.protocol && portOf(own) === portOf(wanted)
  return findServers(stateDir).find(
    record => isWanted(URL.parse(record.url)) || isWanted(URL.parse(record.adminUrl ?? '')),
  )
}

function portOf(url: URL): string {
  if (url.port !== '') return url.port
  return url.protocol === 'https:' ? '443' : '80'
}

function readRecord(path: string): ServerRecord | undefined {
  // If the record was removed after it was listed, or truncated by a crash, its server is gone.
  const record = tryParseJson(readTextIfExists(path) ?? '')
  return isRecord(record) ? record : undefined
}

/** Field 22 of /proc/<pid>/stat (proc(5)), or undefined when no such process runs. */
function processStart(pid: number): string | undefined {
  const stat = ignoreCodes(['ENOENT', 'ESRCH'], () => readFileSync(`/proc/${pid}/stat`, 'utf8'))
  // The second field is the program's name in parentheses and may itself hold spaces.
  return stat?.slice(stat.lastIndexOf(')') + 2).split(' ')[19]
}
