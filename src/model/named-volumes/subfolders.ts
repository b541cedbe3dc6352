/** The subfolders that a mount gets without the project's files, and who may write there. Pure. */

import * as is from '../../base/shape.ts'
import { type FileMode, hostIdsOf, type Ids, idsOf, isFileMode } from '../images/file-modes.ts'
import { structure } from '../settings/container-setting-types.ts'
import { isSubpath } from './layout.ts'

/** By mount point, and then by the path below it. */
export type Subfolders = Readonly<Record<string, Readonly<Record<string, FileMode>>>>

export const subfolderMap = structure<Subfolders>(
  'a map of mount points to relative paths, each with an optional mode and owner',
  is.record(is.where(is.record(isFileMode), all => Object.keys(all).every(isSubpath))),
)

export interface FolderAccess extends Ids {
  readonly mode: number
}

/** All ids are those of the host, except in `stated`. */
export interface FolderFacts {
  readonly present: FolderAccess
  /** The parent's access, for a folder that fnd has made and in which nothing was written yet. */
  readonly inherited: FolderAccess | undefined
  readonly stated: FileMode
  /** The container's user, unless that is root or the mount is read-only. */
  readonly writer: Ids | undefined
  readonly root: Ids
}

export function folderAccessOf(facts: FolderFacts): FolderAccess {
  const { present, inherited = present, stated, writer, root } = facts
  const isOfRoot = ({ uid, gid }: Ids): boolean =>
    [0, root.uid].includes(uid) && [0, root.gid].includes(gid)
  const owner = idsOf(stated.owner)
  const access = isOfRoot(present)
    ? {
        ...inherited,
        ...(owner && hostIdsOf(owner, root)),
        ...(stated.mode && { mode: Number.parseInt(stated.mode, 8) }),
      }
    : present
  if (writer === undefined || mayWrite(writer, access)) return access
  // A database refuses a data directory that has been opened to others.
  if (facts.inherited === undefined && (access.mode & 0o004) === 0) return access
  if (isOfRoot(access)) return { ...writer, mode: access.mode | 0o700 }
  if ((access.mode & 0o004) === 0) return access
  // As in a synced folder, a second user writes through the group, and only a third as anyone.
  if ((access.mode & 0o020) === 0) return { ...access, gid: writer.gid, mode: access.mode | 0o070 }
  return { ...access, mode: access.mode | 0o007 }
}

function mayWrite({ uid, gid }: Ids, access: FolderAccess): boolean {
  return uid === access.uid || (access.mode & (gid === access.gid ? 0o020 : 0o002)) !== 0
}
