/**
 * Builds a data directory from a backup. Everything is prepared in `<data>/.restoring`, which is on
 * the same filesystem even if the data directory is a mount point, and moved up once complete.
 * While that directory exists no server starts, and another restore starts from scratch.
 */
import { createReadStream, existsSync, mkdirSync, readdirSync } from 'node:fs'
import { rename, rm, rmdir } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { FndError, StartError } from '../../base/errors.ts'
import { fsyncDir, makeDir } from '../../base/files/fsync.ts'
import { Bundles } from '../bundles/bundles.ts'
import { DataLock, lockFiles } from '../disk/lock.ts'
import { adoptVolumes } from '../state/kinds/volumes.ts'
import type { Tx } from '../state/rows.ts'
import {
  type BackupFile,
  type BackupSource,
  bundleHashOf,
  type ImportedBackup,
  importBackup,
  isTreePart,
} from './backup.ts'
import { type RecoverOptions, type RecoverResult, recoverStore } from './recover.ts'

const draftName = '.restoring'
/** Entries of a restored directory. The store is moved last: without it no server starts. */
const restoredNames = [
  'secrets.key',
  'admin.token',
  'cluster',
  'bundles',
  'bodies',
  'packs',
  'volumes',
  'store',
]
/** Generous: these bundles passed a server's limits when they were deployed. */
const bundleLimits = { bytesMax: 1024 ** 4, filesMax: 1_000_000, wasAccepted: true }

export interface RestoreOptions extends Omit<RecoverOptions, 'storeDir' | 'amend'> {
  /** Changes the rows with which the new cluster begins. */
  readonly amend?: (tx: Tx, imported: ImportedBackup) => void
  /** Without it, the node unpacks such a volume when it starts, like any other. */
  readonly unpackLargeVolume?: (tx: Tx, dataDir: string, id: string) => void
}

export interface RestoredStore extends ImportedBackup {
  readonly recovered: RecoverResult
}

/** Throws `StartError` when a restore into this directory was not finished. */
export function checkNoUnfinishedRestore(dataDir: string): void {
  if (!existsSync(join(dataDir, draftName))) return
  throw new StartError(
    `A restore into ${dataDir} is running or was interrupted: run fnd restore again, with the ` +
      'same --data.',
  )
}

/**
 * Restores a backup as a new single-node cluster. `dataDir` must be missing or empty. On failure it
 * removes what it created, and rejects with `FndError` `backup-invalid` or `disk-full`, or with
 * `StartError` if the directory is in use.
 */
export async function restoreBackup(
  source: BackupSource,
  dataDir: string,
  options: RestoreOptions,
): Promise<RestoredStore> {
  // Checked before anything is created, and again under the lock.
  checkRestoreTarget(dataDir)
  const isNewDir = !existsSync(dataDir)
  await makeDir(dataDir, 0o711)
  try {
    using _lock = new DataLock(dataDir)
    checkRestoreTarget(dataDir)
    await clear(dataDir)
    try {
      return await restoreInto(source, dataDir, options)
    } catch (cause) {
      await clear(dataDir)
      for (const name of lockFiles) await rm(join(dataDir, name), { force: true })
      throw mapDiskFull(cause)
    }
  } catch (cause) {
    if (isNewDir && readdirSync(dataDir).length === 0) await rmdir(dataDir)
    throw cause
  }
}

async function restoreInto(
  source: BackupSource,
  dataDir: string,
  options: RestoreOptions,
): Promise<RestoredStore> {
  const draft = join(dataDir, draftName)
  mkdirSync(draft, { mode: 0o700 })
  await fsyncDir(dataDir)
  const imported = await importBackup(source, draft)
  const { head } = imported
  const lost = [...imported.lost, ...(await unpackBundles(draft, imported))]
  const hasAllPacks = (id: string) =>
    !lost.some(({ sha256 }) => head.volumes?.[id]?.packs[sha256] !== undefined)
  const recovered = await recoverStore({
    storeDir: join(draft, 'store'),
    ...options,
    amend: (tx, nodeId) => {
      adoptVolumes(tx, nodeId, head.volumes ?? {})
      for (const id of head.largeVolumes ?? [])
        if (hasAllPacks(id)) options.unpackLargeVolume?.(tx, draft, id)
      options.amend?.(tx, { head, lost })
    },
  })
  for (const name of restoredNames) {
    const path = join(draft, name)
    if (existsSync(path)) await rename(path, join(dataDir, name))
  }
  await fsyncDir(dataDir)
  await rmdir(draft)
  await fsyncDir(dataDir)
  await fsyncDir(dirname(dataDir))
  return { head, lost, recovered }
}

/**
 * Stores the bundles as if each had been deployed. A tree needs the objects of those before it, so
 * this returns the trees that shared files with a lost one.
 */
async function unpackBundles(
  dataDir: string,
  { head, lost }: ImportedBackup,
): Promise<BackupFile[]> {
  if (!head.files.some(bundleHashOf)) return []
  const incomplete: BackupFile[] = []
  const dir = join(dataDir, 'bundles')
  const packed = join(dataDir, 'bundles.packed')
  await rename(dir, packed)
  await using bundles = new Bundles(dir)
  for (const file of head.files) {
    const hash = bundleHashOf(file)
    if (hash === undefined || lost.some(({ path }) => path === file.path)) continue
    const path = join(packed, basename(file.path))
    if (!isTreePart(file)) await bundles.put(hash, createReadStream(path), bundleLimits)
    else if ((await bundles.putTree(hash, createReadStream(path), bundleLimits)).ids.length > 0) {
      if (!lost.some(isTreePart))
        throw new FndError('backup-invalid', { detail: `${file.path} is incomplete` })
      incomplete.push(file)
    }
    // Removed at once, so that only one bundle at a time takes double space.
    await rm(path)
  }
  await rmdir(packed)
  return incomplete
}

/** Removes what a restore created. The draft goes last, since it marks the rest as incomplete. */
async function clear(dataDir: string): Promise<void> {
  if (!existsSync(join(dataDir, draftName))) return
  for (const name of [...restoredNames, draftName]) {
    await rm(join(dataDir, name), { recursive: true, force: true })
  }
  await fsyncDir(dataDir)
}

/** Whether the directory is missing, empty, or holds only the remains of an interrupted restore. */
export function isFreeToRestore(dataDir: string): boolean {
  if (!existsSync(dataDir)) return true
  const names = new Set(readdirSync(dataDir))
  const remains = names.has(draftName) ? [draftName, ...restoredNames] : []
  for (const name of [...lockFiles, ...remains, 'lost+found']) names.delete(name)
  return names.size === 0
}

function checkRestoreTarget(dataDir: string): void {
  if (isFreeToRestore(dataDir)) return
  const message = `${dataDir} is not empty; restore into a new or empty directory`
  throw new FndError('backup-invalid', { message })
}

function mapDiskFull(cause: unknown): unknown {
  const { code } = cause as { code?: string }
  const isFull = code === 'ENOSPC' || code === 'EDQUOT' || code === 'SQLITE_FULL'
  return isFull ? new FndError('disk-full', { cause }) : cause
}
