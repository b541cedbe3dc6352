import { statfsSync } from 'node:fs'

/** `spareBytes` is what volumes and snapshots may take. The rest is for the log and deploys. */
export function spaceForVolumes(dir: string): { freeBytes: number; spareBytes: number } {
  const { bavail, blocks, bsize } = statfsSync(dir)
  const reserveBytes = Math.min(2 ** 30, Math.max(2 ** 27, (blocks * bsize) / 20))
  return { freeBytes: bavail * bsize, spareBytes: bavail * bsize - reserveBytes }
}
