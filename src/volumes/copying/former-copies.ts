/** Finds the directories of a volume in a data directory that no node uses any more. */

import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'

export interface FormerCopy {
  readonly dir: string
  readonly epoch: number
}

/** `volumeDir` is `volumes/<id>`. The newest copy comes first. */
export function listFormerCopies(volumeDir: string): FormerCopy[] {
  // The final dot also tests for the right to enter the directory.
  if (!existsSync(`${volumeDir}/.`)) return []
  return readdirSync(volumeDir)
    .filter(name => /^\d+$/.test(name) && existsSync(join(volumeDir, name, 'files')))
    .map(name => ({ dir: join(volumeDir, name), epoch: Number(name) }))
    .sort((a, b) => b.epoch - a.epoch)
}
