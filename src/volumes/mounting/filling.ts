/**
 * Changes the directory of a named volume in place, because other services may have it mounted.
 * Those services must be frozen meanwhile, so that none replaces a directory with a link.
 *
 * A mount inside a volume needs a mount point there, which Docker cannot create in a read-only one.
 * Such a placeholder has a fixed modification time, so that a volume with nothing but placeholders
 * still counts as empty.
 */

import {
  chmodSync,
  existsSync,
  lchownSync,
  lstatSync,
  lutimesSync,
  mkdirSync,
  opendirSync,
  readdirSync,
  renameSync,
  type Stats,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { fsyncDirSync } from '../../base/files/fsync.ts'
import { removeTree } from '../../exec/files/remove-tree.ts'
import { stepsTo } from '../../exec/service/volume-mounts.ts'

/** Not 0 or 1 s after the epoch, because reproducible images give those times to their files. */
const placeholderTime = new Date('1971-01-01T00:00:00Z')
/** Bounds the search, which runs on the event loop: an app can give any file `placeholderTime`. */
const placeholdersMax = 1000
/** Snapshots and backups may have this name, so it must never change. */
const pendingName = '.fnd-filling'

export function isUnfilled(dir: string, budget = { entries: placeholdersMax }): boolean {
  const listing = opendirSync(dir)
  try {
    for (let entry = listing.readSync(); entry !== null; entry = listing.readSync()) {
      const path = join(dir, entry.name)
      const stats = statsOf(path)
      if (stats === undefined || !isPlaceholder(stats) || --budget.entries < 0) return false
      if (stats.isDirectory() ? !isUnfilled(path, budget) : stats.size > 0) return false
    }
    return true
  } finally {
    listing.closeSync()
  }
}

/** Whether the mount point is missing. False if a file or link is in the way: Docker handles it. */
export function lacksMountPoint(dir: string, below: string): boolean {
  const step = stepsTo(below).find(one => !statsOf(join(dir, one))?.isDirectory())
  return step !== undefined && statsOf(join(dir, step)) === undefined
}

export function addMountPoint(dir: string, below: string, isFile: boolean): void {
  if (!lacksMountPoint(dir, below)) return
  const steps = stepsTo(below).map(step => join(dir, step))
  const placeholders = steps.filter(path => {
    const stats = statsOf(path)
    return stats === undefined || isPlaceholder(stats)
  })
  for (const path of steps.filter(one => statsOf(one) === undefined)) {
    if (isFile && path === steps.at(-1)) writeFileSync(path, '', { flag: 'wx' })
    else mkdirSync(path)
    copyOwner(dir, path)
  }
  for (const path of placeholders) markAsPlaceholder(path)
}

export function markAsPlaceholder(path: string | Buffer): void {
  lutimesSync(path, placeholderTime, placeholderTime)
}

/**
 * One rename brings all files into the volume. After a crash, any service can therefore finish the
 * fill, without the image and on whichever node the volume is by then.
 */
export function beginFill(draft: string, dir: string): void {
  renameSync(draft, join(dir, pendingName))
  fsyncDirSync(dir)
}

export function hasUnfinishedFill(dir: string): boolean {
  const pending = join(dir, pendingName)
  // Without root, fnd may not be allowed to look into the volume.
  return existsSync(pending) && statsOf(pending)?.isDirectory() === true
}

/**
 * Moves the pending files into place. Replaces no file, and so can be repeated. Run it in a thread,
 * because an app can make the work arbitrarily long.
 */
export function finishFill(dir: string): void {
  if (!hasUnfinishedFill(dir)) return
  fillFrom(join(dir, pendingName), dir)
  removeTree(join(dir, pendingName))
  fsyncDirSync(dir)
}

/** Placeholders stay, because deleting one would detach what is mounted on it. */
function fillFrom(draft: string, dir: string): void {
  copyOwner(draft, dir)
  for (const name of readdirSync(draft)) {
    const [from, to] = [join(draft, name), join(dir, name)]
    const present = statsOf(to)
    if (present === undefined) renameSync(from, to)
    else if (present.isDirectory() && lstatSync(from).isDirectory()) fillFrom(from, to)
  }
  fsyncDirSync(dir)
}

/** Gives `path` the mode of `model`, and its owner too if fnd runs as root. */
function copyOwner(model: string, path: string): void {
  const { uid, gid, mode } = lstatSync(model)
  if (process.geteuid?.() === 0) lchownSync(path, uid, gid)
  chmodSync(path, mode)
}

export function isPlaceholder({ mtimeMs }: Stats): boolean {
  return mtimeMs === placeholderTime.getTime()
}

function statsOf(path: string): Stats | undefined {
  return lstatSync(path, { throwIfNoEntry: false })
}
