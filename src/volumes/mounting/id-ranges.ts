/**
 * Keeps a container the owner of its files when the `userns-remap` range of its Docker daemon
 * changes, which can also happen through a move or a restore.
 *
 * The owners alone do not show which offset they include. So an empty file beside the directories
 * of the paths names each range of ids that files may have, and snapshots and backups carry it
 * along. A volume without one has unmapped ids. During a change both ranges are named, so a change
 * that was interrupted can be completed or reversed.
 */
import { readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { fsyncDirSync } from '../../base/files/fsync.ts'
import type { Directories } from '../directories.ts'
import { type IdOffsets, rangeIds } from '../disk/shift-owners.ts'

const unmapped: IdOffsets = { uid: 0, gid: 0 }
/** Cannot match the directory of a path, whose name is URL-encoded and so has no `#`. */
const markerPattern = /^#ids-(\d+)-(\d+)$/

export function isIdMarker(name: string): boolean {
  return markerPattern.test(name)
}

/**
 * Shifts the owners of all files into the range `to`, which needs root. `dir` is the directory of
 * an epoch, or a copy. Nothing may have it mounted.
 */
export async function shiftToRange(dirs: Directories, dir: string, to: IdOffsets): Promise<void> {
  // A daemon whose range overlaps the unmapped ids maps single ids, which no offset describes.
  if (!isSame(to, unmapped) && overlaps(to, unmapped)) return
  const files = join(dir, 'files')
  const marked = markedRanges(files)
  const others = marked.filter(one => !isSame(one, to))
  const isMarked = marked.length > others.length
  if (others.length === 0 && isMarked !== isSame(to, unmapped)) return
  const overlapping = others.find(one => overlaps(one, to))
  if (overlapping !== undefined) {
    const detail =
      `its files belong to the userns-remap range from ${overlapping.uid}, which overlaps this ` +
      `daemon's from ${to.uid}; give the daemon the same range or a separate one`
    throw new FndError('volume-refused', { detail })
  }
  writeFileSync(markerOf(files, to), '')
  fsyncDirSync(files)
  await dirs.run('shiftOwners', files, [unmapped, ...others], to)
  await dirs.run('syncFileSystem', files)
  for (const one of others) rmSync(markerOf(files, one))
  fsyncDirSync(files)
  if (isSame(to, unmapped)) rmSync(markerOf(files, to))
}

export function markedRanges(files: string): IdOffsets[] {
  return readdirSync(files).flatMap(name => {
    const [, uid, gid] = markerPattern.exec(name) ?? []
    return uid === undefined ? [] : { uid: Number(uid), gid: Number(gid) }
  })
}

function markerOf(files: string, { uid, gid }: IdOffsets): string {
  return join(files, `#ids-${uid}-${gid}`)
}

function isSame(a: IdOffsets, b: IdOffsets): boolean {
  return a.uid === b.uid && a.gid === b.gid
}

/** Whether two ranges overlap. For an id in both, nothing shows whether it was shifted already. */
function overlaps(a: IdOffsets, b: IdOffsets): boolean {
  const isNear = (x: number, y: number) => x !== y && Math.abs(x - y) < rangeIds
  return isNear(a.uid, b.uid) || isNear(a.gid, b.gid)
}
