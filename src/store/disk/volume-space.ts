import { statfsSync, statSync } from 'node:fs'
import { join } from 'node:path'

/** `spareBytes` is what volumes and snapshots may take. The rest is for the log and deploys. */
export function spaceForVolumes(dir: string): { freeBytes: number; spareBytes: number } {
  const { bavail, blocks, bsize } = statfsSync(dir)
  const reserveBytes = Math.min(2 ** 30, Math.max(2 ** 27, (blocks * bsize) / 20))
  return { freeBytes: bavail * bsize, spareBytes: bavail * bsize - reserveBytes }
}

/** A node with volumes holds space in this file, and releases it as soon as its disk is full. */
export function ballastPathOf(dataDir: string): string {
  return join(dataDir, 'volumes', 'ballast')
}

export function ballastBytesOf(dataDir: string): number {
  const stats = statSync(ballastPathOf(dataDir), { throwIfNoEntry: false })
  return stats === undefined ? 0 : Math.min(stats.size, stats.blocks * 512)
}
