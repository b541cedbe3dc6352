/** Lists the sets of `RescuedFiles` on disk, for backups and recoveries, which need only that. */

import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { hasDirectory } from '../mounting/nesting.ts'

export interface RescuedSet {
  /** The same on every node, so that a repeated upload adds no second copy. */
  readonly key: string
  readonly volumeId: string
  /** The path of the volume at which the files were written. */
  readonly path: string
  readonly dir: string
}

/** Relative to a data directory. */
export const rescuedDir = 'volumes/rescued'
export const keyPattern = /^([\w-]+)\.[\w-]+$/

export function listRescuedSets(root: string): RescuedSet[] {
  if (!existsSync(root)) return []
  return readdirSync(root).flatMap(key => {
    const volumeId = keyPattern.exec(key)?.[1]
    if (volumeId === undefined || !hasDirectory(root, key)) return []
    return readdirSync(join(root, key)).map(name => {
      const dir = join(root, key, name)
      return { key, volumeId, path: decodeURIComponent(name), dir }
    })
  })
}

/** The ids of the volumes for which files wait in this data directory. */
export function volumesWithRescuedFiles(dataDir: string): string[] {
  return [...new Set(listRescuedSets(join(dataDir, rescuedDir)).map(set => set.volumeId))]
}
