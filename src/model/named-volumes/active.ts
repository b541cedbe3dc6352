/**
 * Matches a service's named volumes with the files of one of its versions. The two can differ,
 * because a rollback brings back files but leaves volumes alone. Pure.
 */

import { bundlePathOf, type FileMount, volumePathOf } from '../images/mounted-files.ts'
import type { PlacedMount } from './layout.ts'

export interface ActiveMount extends PlacedMount {
  /** The path in the bundle of the files that are applied to this mount. */
  readonly syncedPath?: string
}

/** Files at the target of a returned mount are not mounted themselves. */
export function activeMountsOf(
  mounts: readonly PlacedMount[],
  files: readonly FileMount[],
): ActiveMount[] {
  const unmatched = new Set(files.filter(file => !mounts.some(one => one.target === file.target)))
  return mounts.flatMap((mount): ActiveMount[] => {
    if (!mount.isSynced) return [mount]
    const own = volumePathOf(mount.name, mount.subpath)
    const file =
      files.find(({ target, volume = own }) => target === mount.target && volume === own) ??
      unmatched.values().find(({ volume }) => volume === own)
    if (file === undefined) return mount.needsFiles ? [] : [mount]
    unmatched.delete(file)
    return [{ ...mount, target: file.target, syncedPath: bundlePathOf(file, files.indexOf(file)) }]
  })
}
