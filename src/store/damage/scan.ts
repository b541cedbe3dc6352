/** Verifies and hashes the rows of queue.mdb or redis.mdb, a part at a time, in the disk thread. */
import { closeSync, openSync } from 'node:fs'
import { addRowHash, checksumBytes, crcOfValue, hashOfKey, keyHashIn } from '../disk/checksums.ts'
import { DamagedPage, readPage, readTree, type Subtree, type Tree } from '../disk/lmdb-pages.ts'
import { fromBuffer, Reader, uint } from '../redis/codec.ts'
import { type Damage, fileDamage, namedMax, rowDamage } from './damage.ts'

export interface Scan {
  readonly machine: 'queue' | 'redis'
  readonly path: string
  tree: Tree
  /** Rows that stay out of the hash. */
  readonly skipped: ReadonlySet<string>
  /** The pages to read, the next one last. Empty when the scan is complete. */
  readonly pending: Subtree[]
  readonly damage: Damage[]
  /** The pages that cannot be read. */
  readonly lost: Subtree[]
  /** App ids by the prefix of their Redis rows, which come after the rows that give it. */
  readonly appIds: Map<string, string>
  /** Further damaged rows are not named. */
  readonly namedMax: number
  rowCount: number
  hash: number
}

/** Begins a scan of the rows that are committed now. */
export function newScan(
  machine: Scan['machine'],
  path: string,
  skipped: ReadonlySet<string>,
): Scan {
  const tree: Tree = { pageBytes: 0, lastPage: 0, rowCount: 0, root: undefined }
  const scan: Scan = {
    machine,
    path,
    tree,
    skipped,
    pending: [],
    damage: [],
    lost: [],
    appIds: new Map(),
    namedMax,
    rowCount: 0,
    hash: 0,
  }
  return withFile(scan, file => {
    scan.tree = readTree(file)
    if (scan.tree.root !== undefined) scan.pending.push(scan.tree.root)
  })
}

/** Reads about `bytesMax` more. `onRow` receives the intact rows. */
export function continueScan(
  scan: Scan,
  bytesMax: number,
  onRow?: (key: string, record: Buffer) => void,
): Scan {
  return withFile(scan, file => {
    for (let bytes = 0; bytes < bytesMax;) {
      const subtree = scan.pending.pop()
      if (subtree === undefined) break
      try {
        bytes += scanPage(scan, file, subtree, onRow)
      } catch (cause) {
        // The other pages may be intact.
        reportUnreadable(scan, cause)
        scan.lost.push(subtree)
        bytes += scan.tree.pageBytes
      }
    }
    if (scan.pending.length === 0 && scan.rowCount !== scan.tree.rowCount) {
      throw new DamagedPage(`it has ${scan.rowCount} of its ${scan.tree.rowCount} rows`)
    }
  })
}

function withFile(scan: Scan, read: (file: number) => void): Scan {
  using opened = new DisposableStack()
  try {
    read(opened.adopt(openSync(scan.path, 'r'), closeSync))
  } catch (cause) {
    reportUnreadable(scan, cause)
    scan.pending.length = 0
  }
  return scan
}

/** A file is reported once, with the first reason. */
function reportUnreadable({ machine, damage }: Scan, cause: unknown): void {
  const { code, message } = cause as NodeJS.ErrnoException
  if (!(cause instanceof DamagedPage) && code !== 'EIO' && code !== 'ENOENT') throw cause
  const found = fileDamage(machine, message)
  if (damage[0]?.name !== found.name) damage.unshift(found)
}

function scanPage(
  scan: Scan,
  file: number,
  subtree: Subtree,
  onRow: ((key: string, record: Buffer) => void) | undefined,
): number {
  const { machine, tree, skipped, damage } = scan
  const report = (key: string, reason: string) => {
    if (damage.length >= scan.namedMax) return
    const [, appId] = scan.appIds.entries().find(([prefix]) => key.startsWith(prefix)) ?? []
    damage.push({ ...rowDamage(machine, key, reason), appId })
  }
  let bytes = 0
  let previous: string | undefined
  const children = readPage(file, tree, subtree, (key, record) => {
    scan.rowCount += 1
    bytes += record.length
    const [crc, keyHash] = [crcOfValue(record), hashOfKey(key)]
    const found = keyHashIn(record, crc)
    if (found !== 0 && found !== keyHash) return report(key, 'it does not match its checksum')
    const isAfter = previous === undefined ? key >= subtree.low : key > previous
    if (!isAfter || key >= (subtree.high ?? '\u0100')) report(key, 'it is out of order')
    previous = key
    if (machine === 'redis' && key.startsWith('\0s')) {
      scan.appIds.set(prefixOfApp(record), key.slice(2).replace(/ .*/s, ''))
    }
    onRow?.(key, record)
    if (!skipped.has(key)) scan.hash = addRowHash(scan.hash, keyHash, crc)
  })
  scan.pending.push(...children.reverse())
  return Math.max(bytes, tree.pageBytes)
}

/** Reads the prefix of a Redis app's rows from its own row (docs/internals/redis-storage.md). */
export function prefixOfApp(record: Buffer): string {
  const reader = new Reader(fromBuffer(record, checksumBytes))
  reader.uint()
  return uint(reader.uint())
}
