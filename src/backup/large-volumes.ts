/** Restores the volumes for whose snapshot the original's disk had no room. */

import { mkdirSync, rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { packsDirName } from '../cluster/files/packs.ts'
import { openWithoutSnapshots, volumes } from '../store/state/kinds/volumes.ts'
import type { Tx } from '../store/state/rows.ts'
import { makeSubvolume } from '../volumes/disk/btrfs.ts'
import { checkOut, sealCheckout } from '../volumes/disk/checkout.ts'
import { syncFileSystem } from '../volumes/disk/system.ts'

/**
 * Turns the packs of a volume into its directory, and deletes each as soon as it has been read, so
 * that the backup fits on a disk like the original's. An interrupted restore begins anew anyway.
 */
export function unpackLargeVolume(tx: Tx, dataDir: string, id: string): void {
  const { epoch, snapshot } = openWithoutSnapshots(tx, id)
  const packsDir = join(dataDir, packsDirName)
  const volumesDir = join(dataDir, 'volumes')
  const dir = join(volumesDir, id, String(epoch))
  // Volumes with equal content share packs.
  const stillUsed = new Set(volumes.queries(tx).volumePacks())
  const consumes = Object.keys(snapshot.packs).filter(hash => !stillUsed.has(hash))
  mkdirSync(dirname(dir), { recursive: true, mode: 0o700 })
  makeSubvolume(dir, volumesDir)
  checkOut({ dir, packsDir, root: snapshot.root, isDurable: false, consumes })
  sealCheckout(dir)
  for (const hash of consumes) rmSync(join(packsDir, hash), { force: true })
  // The catalog describes the packs that are now gone.
  rmSync(join(dir, 'catalog.db'))
  syncFileSystem(dir)
}
