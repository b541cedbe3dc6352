/** Free space on the file system of the data directory, and the warnings about it. */
import { statfsSync } from 'node:fs'
import { statfs } from 'node:fs/promises'
import { mebibyte } from '../base/parse/size.ts'
import type { Clock } from '../base/time/clock.ts'
import type { Warning } from '../model/warnings/health.ts'

export interface DiskUsage {
  readonly freeBytes: number
  readonly totalBytes: number
  readonly freeInodes: number
  /** 0 where the file system has no fixed number. */
  readonly totalInodes: number
}

const ageMsMax = 1000

/** With less free space than these, a node refuses queued calls, changes, and deletions. */
export const freeBytesFor = {
  calls: 128 * mebibyte,
  changes: 64 * mebibyte,
  deletions: 4 * mebibyte,
} as const

/** Logs leave this much free, so that they give way long before anything is refused. */
const reservedBytes = 512 * mebibyte
const reservedInodes = 1024

/** By how much function and access logs may grow; negative if they have to shrink. */
export async function freeBytesForLogs(directory: string): Promise<number> {
  const { bavail, bsize, ffree, files } = await statfs(directory)
  const byInodes = files > 0 ? (ffree * reservedBytes) / reservedInodes : Infinity
  return Math.min(bavail * bsize, byInodes) - reservedBytes
}

export class DiskSpace {
  readonly #directory: string
  readonly #clock: Clock
  #usage: DiskUsage | undefined
  #readAtMs = 0

  constructor(directory: string, clock: Clock) {
    this.#directory = directory
    this.#clock = clock
  }

  /** Cached for a second, so that it costs at most one system call per second. */
  usage(): DiskUsage {
    const nowMs = this.#clock.monotonicMs()
    if (this.#usage === undefined || nowMs - this.#readAtMs >= ageMsMax) {
      this.#usage = diskUsage(this.#directory)
      this.#readAtMs = nowMs
    }
    return this.#usage
  }

  freeBytes(): number {
    return this.usage().freeBytes
  }
}

export function diskUsage(directory: string): DiskUsage {
  const { bavail, blocks, bsize, ffree, files } = statfsSync(directory)
  return {
    freeBytes: bavail * bsize,
    totalBytes: blocks * bsize,
    freeInodes: ffree,
    totalInodes: files,
  }
}

export function isNearlyFull({ freeBytes, totalBytes }: DiskUsage): boolean {
  return freeBytes < Math.min(Math.max(totalBytes / 10, 160 * mebibyte), 5120 * mebibyte)
}

function isOutOfInodes({ freeInodes, totalInodes }: DiskUsage): boolean {
  return totalInodes > 0 && freeInodes === 0
}

/** `isWriteRefused`: a write failed for lack of space, which a quota can cause on any disk. */
export function diskProblems(usage: DiskUsage, dir: string, isWriteRefused = false): Warning[] {
  const { freeBytes, totalBytes, freeInodes, totalInodes } = usage
  const hint =
    `free space in ${dir} or enlarge its disk; you can also delete what is unused ` +
    '(fnd fns rm) and failed calls (fnd calls drop --failed)'
  const free = `${Math.floor(freeBytes / mebibyte)} of ${Math.floor(totalBytes / mebibyte)} MB free`
  const full = (detail: string): Warning[] => [
    { code: 'disk-full', message: `the disk of the data directory is full: ${detail}`, hint },
  ]
  const low = (detail: string): Warning[] => [
    { code: 'disk-low', message: `the disk of the data directory is nearly full: ${detail}`, hint },
  ]
  if (freeBytes < freeBytesFor.changes) return full(`${free}; queued calls and deploys get 507`)
  if (freeBytes < freeBytesFor.calls) return full(`${free}; queued calls get 507`)
  if (isOutOfInodes(usage)) return full('no inodes are left')
  if (isWriteRefused) return full(`writes fail with ${free}; check quotas`)
  if (isNearlyFull(usage)) return low(free)
  if (freeInodes < Math.min(totalInodes / 20, 100_000)) return low(`${freeInodes} inodes are left`)
  return []
}
