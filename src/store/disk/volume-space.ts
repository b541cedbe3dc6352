import { statfsSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { availableBytesOf } from './btrfs.ts'

export interface VolumeSpace {
  readonly freeBytes: number
  /** What volumes and snapshots may take. The rest is for the log and deploys. */
  readonly spareBytes: number
  readonly reserveBytes: number
  readonly lacksInodes: boolean
}

export function spaceForVolumes(dir: string): VolumeSpace {
  const stats = statfsSync(dir)
  const { blocks, bsize, ffree, files } = stats
  const freeBytes = availableBytesOf(dir, stats)
  const reserveBytes = Math.min(2 ** 30, Math.max(2 ** 27, (blocks * bsize) / 20))
  return {
    freeBytes,
    spareBytes: freeBytes - reserveBytes,
    reserveBytes,
    lacksInodes: ffree < Math.min(files / 4, 20_000),
  }
}

/** A node with volumes holds space in this file, and releases it as soon as its disk is full. */
export function ballastPathOf(dataDir: string): string {
  return join(dataDir, 'volumes', 'ballast')
}

/** While `fallocate` runs, it takes blocks long before it changes the size of the file. */
export function ballastBytesOf(dataDir: string, isGrowing = false): number {
  const stats = statSync(ballastPathOf(dataDir), { throwIfNoEntry: false })
  if (stats === undefined) return 0
  return Math.min(isGrowing ? Infinity : stats.size, stats.blocks * 512)
}
