/** Moves the owners of a volume's files from one range of ids to another. */

import { chmodSync, lchownSync, lstatSync } from 'node:fs'
import { Handle, Walk } from './walk.ts'

/** What `userns-remap` adds to the ids of a container's users and groups. */
export interface IdOffsets {
  readonly uid: number
  readonly gid: number
}

/** The usual size of a range in /etc/subuid. */
export const rangeIds = 65_536

const setIdBits = 0o6000

/** Nothing else may change the directory meanwhile. An id outside the ranges `from` stays. */
export function shiftOwners(files: string, from: readonly IdOffsets[], to: IdOffsets): void {
  const shift = (id: number, kind: keyof IdOffsets): number => {
    const range = from.find(one => id >= one[kind] && id < one[kind] + rangeIds)
    return range === undefined ? id : id - range[kind] + to[kind]
  }
  using top = new Handle(files)
  new Walk().descend(top, '', (dir, entry) => {
    const path = dir.pathOf(entry.name())
    const stats = lstatSync(path)
    const [uid, gid] = [shift(stats.uid, 'uid'), shift(stats.gid, 'gid')]
    if (uid === stats.uid && gid === stats.gid) return
    lchownSync(path, uid, gid)
    // Changing the owner clears the setuid and setgid bits, so restore them.
    if (stats.isFile() && (stats.mode & setIdBits) !== 0) chmodSync(path, stats.mode & 0o7777)
  })
}
