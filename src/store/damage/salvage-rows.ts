/** Rewrites queue.mdb or redis.mdb from the rows that are intact, and says what that loses. */
import { linkSync, renameSync, rmSync, statSync } from 'node:fs'
import { dirname } from 'node:path'
import type { RootDatabase } from 'lmdb'
import { StartError } from '../../base/errors.ts'
import { fsyncDirSync } from '../../base/files/fsync.ts'
import { checksumBytes } from '../disk/checksums.ts'
import { openEnvironment } from '../disk/lmdb-file.ts'
import { keyEncoder } from '../disk/lmdb-keys.ts'
import { checkStructure } from '../disk/lmdb-structure.ts'
import { freeBytesOf } from '../log/free-space.ts'
import { positionKey as queuePosition } from '../queue/db.ts'
import { fromBuffer, Reader, positionKey as redisPosition, uint } from '../redis/codec.ts'
import { decodePosition } from '../redis/position.ts'
import { type Damage, fileDamage, machineFiles } from './damage.ts'
import { isPrimaryRow, rebuildQueue } from './salvage-queue.ts'
import { continueScan, newScan, prefixOfApp, type Scan } from './scan.ts'

type Machine = Scan['machine']
type RowFilter = (key: string, record: Buffer) => boolean

export interface Salvage {
  readonly machine: Machine
  readonly path: string
  /** Empty if the file is intact. */
  readonly losses: readonly Damage[]
  /** Selects among the intact rows. Undefined if no file is to be left. */
  readonly keeps: RowFilter | undefined
  /** See `PositionRow`. */
  readonly partialUntil?: number
}

const partBytes = 16 * 1024 * 1024

export function lossOfAll(machine: Machine): Damage {
  const content = machine === 'queue' ? 'all queued calls' : 'all Redis keys'
  return loss(machine, `${content} (${machineFiles[machine]})`)
}

export function lossOfHalfWrite(): Damage {
  return loss('redis', 'some of the last changes of Redis keys, which were only half written')
}

function loss(machine: Machine, name: string, appId?: string): Damage {
  return { ...fileDamage(machine, 'it cannot be read'), name, appId }
}

/** `isLogWhole`: the log has all entries since the first, from which a file can be rebuilt. */
export function planSalvage(machine: Machine, path: string, isLogWhole: boolean): Salvage {
  let intact: Salvage = { machine, path, losses: [], keeps: () => true }
  if (!statSync(path, { throwIfNoEntry: false })?.size) return intact
  const shortKeys = new Set<string>()
  const namingAll = { ...newScan(machine, path, new Set()), namedMax: Infinity }
  const scan = continueScan(namingAll, Infinity, (key, record) => {
    if (key.length <= 4) shortKeys.add(key)
    if (machine !== 'redis' || key !== redisPosition) return
    const { partialUntil } = decodePosition(fromBuffer(record, checksumBytes))
    intact = { ...intact, partialUntil }
  })
  const file = machineFiles[machine]
  const rows = scan.damage.filter(({ name }) => name !== file)
  const isBroken = rows.length < scan.damage.length || !hasValidStructure(path)
  if (rows.length === 0 && !isBroken) return intact
  const hasPosition = shortKeys.has(machine === 'queue' ? queuePosition : redisPosition)
  if (isLogWhole && (isBroken || !hasPosition)) {
    const losses = [loss(machine, `${file}, which is rebuilt from the log without loss`)]
    return { ...intact, losses, keeps: () => false }
  }
  if (!hasPosition) return { ...intact, losses: [lossOfAll(machine)], keeps: undefined }
  const losses = [...(isBroken ? lossesOfPages(scan) : []), ...rows]
  if (machine === 'queue') return { ...intact, losses, keeps: isPrimaryRow }
  const apps = usableApps(scan, shortKeys, (intact.partialUntil ?? 0) > 0)
  return { ...intact, losses: [...losses, ...apps.losses], keeps: apps.keeps }
}

function hasValidStructure(path: string): boolean {
  try {
    checkStructure(path)
    return true
  } catch (cause) {
    if (cause instanceof StartError) return false
    throw cause
  }
}

function lossesOfPages({ machine, tree, rowCount, lost, appIds }: Scan): Damage[] {
  const count = Math.max(0, tree.rowCount - rowCount)
  const owners = [...appIds].filter(([prefix]) =>
    lost.some(({ low, high = '\u0100' }) => low < `${prefix}\u0100` && prefix < high),
  )
  return [
    loss(machine, `${count} of the ${tree.rowCount} rows of ${machineFiles[machine]}`),
    ...owners.map(([, appId]) => loss(machine, 'some of its keys or their members', appId)),
  ]
}

/** An app's Redis rows need the row of the app, and its row `n` (redis-storage.md). */
function usableApps(
  { appIds, damage, lost: pages }: Scan,
  shortKeys: ReadonlySet<string>,
  isPartial: boolean,
) {
  // In a half-written file, the replay may still bring a row that is missing but not damaged.
  const isPending = (appId: string) =>
    isPartial && damage.every(one => one.appId !== appId) && pages.length === 0
  const lost = new Map(
    [...appIds].filter(([prefix, appId]) => !shortKeys.has(`${prefix}n`) && !isPending(appId)),
  )
  const losses = [...lost.values()].map(appId => loss('redis', 'all of its keys', appId))
  const prefixOf = (key: string) => uint(new Reader(key).uint())
  const owned = [...shortKeys].filter(key => !key.startsWith('\0')).map(prefixOf)
  if (owned.some(prefix => !appIds.has(prefix))) {
    losses.push(loss('redis', 'all Redis keys of the apps whose own row is damaged'))
  }
  const keeps = (key: string, record: Buffer): boolean => {
    if (key.startsWith('\0s')) return !lost.has(prefixOfApp(record))
    return key.startsWith('\0') || (appIds.has(prefixOf(key)) && !lost.has(prefixOf(key)))
  }
  return { losses, keeps }
}

/** The old file stays beside the new one, with the suffix `.damaged`. */
export async function salvageRows({ machine, path, keeps }: Salvage): Promise<void> {
  const [draft, old] = [`${path}.new`, `${path}.damaged`]
  for (const file of [draft, `${draft}-lock`, old]) rmSync(file, { force: true })
  if (keeps !== undefined) await copyRows(machine, path, draft, keeps)
  for (const file of [`${path}-lock`, `${draft}-lock`]) rmSync(file, { force: true })
  linkSync(path, old)
  if (keeps === undefined) rmSync(path)
  else renameSync(draft, path)
  fsyncDirSync(dirname(path))
}

async function copyRows(machine: Machine, from: string, to: string, keeps: RowFilter) {
  const records: RootDatabase<Uint8Array, string> = openEnvironment(to, freeBytesOf(dirname(to)), {
    keyEncoder,
  })
  try {
    const copy = (key: string, record: Buffer): void => {
      if (keeps(key, record)) records.putSync(key, record)
    }
    for (const scan = newScan(machine, from, new Set()); scan.pending.length > 0;) {
      records.transactionSync(() => void continueScan(scan, partBytes, copy))
    }
    if (machine === 'queue' && records.doesExist(queuePosition)) {
      records.transactionSync(() => rebuildQueue(records))
    }
  } finally {
    await records.close()
  }
}
