/**
 * For `fnd recover`: rewrites each damaged file from its intact rows, and replaces it in one step.
 * The caller holds the lock of the data directory.
 */
import { renameSync, rmSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { RootDatabase } from 'lmdb'
import { StartError } from '../../base/errors.ts'
import { fsyncDirSync } from '../../base/fsync.ts'
import { checksumBytes } from '../disk/checksums.ts'
import { openEnvironment } from '../disk/lmdb-file.ts'
import { checkStructure } from '../disk/lmdb-structure.ts'
import { freeBytesOf } from '../log/free-space.ts'
import type { JournaledLog } from '../log/log.ts'
import { queueVersion } from '../queue/entry.ts'
import { fromBuffer, Reader } from '../redis/codec.ts'
import { keyEncoder } from '../redis/lmdb.ts'
import type { StateDb } from '../state/db.ts'
import { type Damage, machineFiles } from './damage.ts'
import { isPrimaryRow, rebuildQueue } from './salvage-queue.ts'
import { salvageState } from './salvage-state.ts'
import { continueScan, newScan } from './scan.ts'
import { checkState } from './state-check.ts'

type Records = RootDatabase<Uint8Array, string>

const partBytes = 16 * 1024 * 1024

/** Throws `StartError` if some of the damage cannot be dropped. */
export function findDamage(storeDir: string): Damage[] {
  const damage: Damage[] = checkState(join(storeDir, machineFiles.state), 'all')
  for (const machine of ['queue', 'redis'] as const) {
    const path = join(storeDir, machineFiles[machine])
    if (isEmpty(path)) continue
    checkStructure(path)
    damage.push(...continueScan(newScan(machine, path, new Set()), Infinity).damage)
  }
  const lasting = damage.find(({ isDroppable }) => !isDroppable)
  if (lasting !== undefined) throw cannotDrop(`${lasting.name} is damaged (${lasting.reason})`)
  return damage
}

/** Whether `fnd recover` is a remedy. */
export function canDropDamage(storeDir: string): boolean {
  try {
    return findDamage(storeDir).length > 0
  } catch (cause) {
    if (cause instanceof StartError) return false
    throw cause
  }
}

/** Throws `StartError` if a whole file is lost, and the log cannot rebuild it. */
export function throwIfFileIsLost(storeDir: string, db: StateDb, log: JournaledLog): void {
  if (log.installing !== '') return
  const [queue, redis] = [join(storeDir, machineFiles.queue), join(storeDir, machineFiles.redis)]
  if (db.hasRedis && isEmpty(redis)) throw cannotDrop(`${redis} is missing or empty`)
  if (db.clusterVersion < queueVersion || log.firstIndex === 1) return
  // A start that failed has created the file again, without rows.
  if (isEmpty(queue) || newScan('queue', queue, new Set()).tree.rowCount === 0) {
    throw cannotDrop(`${queue} is missing or empty`)
  }
}

function isEmpty(path: string): boolean {
  return !statSync(path, { throwIfNoEntry: false })?.size
}

export async function dropDamage(storeDir: string): Promise<void> {
  for (const machine of new Set(findDamage(storeDir).map(one => one.machine))) {
    const path = join(storeDir, machineFiles[machine])
    if (machine === 'state') salvageState(path)
    else await salvageRows(machine, path)
  }
}

async function salvageRows(machine: 'queue' | 'redis', path: string): Promise<void> {
  const draft = `${path}.new`
  for (const file of [draft, `${draft}-lock`]) rmSync(file, { force: true })
  const records: Records = openEnvironment(draft, freeBytesOf(dirname(path)), { keyEncoder })
  try {
    const copy = (key: string, record: Buffer): void => {
      if (machine === 'redis' || isPrimaryRow(key)) records.putSync(key, record)
    }
    for (const scan = newScan(machine, path, new Set()); scan.pending.length > 0; ) {
      records.transactionSync(() => void continueScan(scan, partBytes, copy))
    }
    const isUsable = machine === 'queue' ? records.doesExist('m') : hasAllApps(records)
    if (!isUsable) throw cannotDrop(`${path} has lost a row that the others depend on`)
    if (machine === 'queue') records.transactionSync(() => rebuildQueue(records))
  } finally {
    await records.close()
  }
  for (const file of [`${path}-lock`, `${draft}-lock`]) rmSync(file, { force: true })
  renameSync(draft, path)
  fsyncDirSync(dirname(path))
}

/** Whether the position is left, and all Redis data has an app (docs/redis-storage.md). */
function hasAllApps(records: Records): boolean {
  const numbers = new Set<number>()
  for (const { value } of records.getRange({ start: '\0s', end: '\0t' })) {
    const reader = new Reader(fromBuffer(value, checksumBytes))
    reader.uint()
    numbers.add(reader.uint())
  }
  for (const key of records.getKeys({ start: '\x01' })) {
    if (!numbers.has(new Reader(key).uint())) return false
  }
  return records.doesExist('\0')
}

function cannotDrop(problem: string): StartError {
  return new StartError(
    `${problem}, and the rest cannot be used without it. Recover another node, or restore a ` +
      'backup with `fnd restore`.',
  )
}
