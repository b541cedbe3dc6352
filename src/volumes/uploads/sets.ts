/** Lists the claimed files on disk, for backups and recoveries, which need only that. */

import { existsSync, lstatSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import {
  readClaim,
  type UploadClaim,
  writtenUploadsDirOf,
} from '../../exec/docker/files/upload-claims.ts'

/** The claimed files of one container. `mounts` omits the mounts that a volume has taken. */
export interface UploadSet extends UploadClaim {
  /** The id of the container. */
  readonly id: string
  readonly dir: string
  readonly changedMs: number
  /** Its claim cannot be used, so it has no mounts. */
  readonly isDamaged: boolean
  /** The mount points whose files a volume has taken. */
  readonly taken: readonly string[]
}

/** The oldest container comes first. A set whose deletion was interrupted has no mounts. */
export function listUploadSets(root: string): UploadSet[] {
  const ids = existsSync(root) ? readdirSync(root).sort() : []
  return ids.map(id => {
    const dir = join(root, id)
    const found = readClaim(dir)
    const claim =
      typeof found === 'object' ? found : { fnId: '', hash: '', mounts: {}, targets: [] }
    const left = Object.entries(claim.mounts).filter(([, path]) => existsSync(join(dir, path)))
    const changedMs = lstatSync(dir, { throwIfNoEntry: false })?.ctimeMs ?? 0
    const taken = Object.keys(claim.mounts).filter(target => !left.some(([one]) => one === target))
    const isDamaged = found === 'damaged'
    return { ...claim, id, dir, taken, mounts: Object.fromEntries(left), changedMs, isDamaged }
  })
}

/** The sets in a data directory that have files which no volume has taken yet. */
export function waitingUploadsIn(dataDir: string): UploadSet[] {
  const sets = listUploadSets(writtenUploadsDirOf(dataDir))
  return sets.filter(({ mounts }) => Object.keys(mounts).length > 0)
}
