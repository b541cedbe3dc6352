/** Measures the memory that the machine, and each cgroup that limits fnd, really has available. */
import { totalmem } from 'node:os'
import { join } from 'node:path'
import { mebibyte } from '../../base/parse/size.ts'
import {
  availableBytes,
  type MemoryLimit,
  memoryLimits,
  type ReadText,
  readOrEmpty,
} from '../../linux/own-cgroups.ts'

/** ZFS has a cache of its own. It shrinks on demand, but the kernel reports it as used. */
const zfsCachePath = '/proc/spl/kstat/zfs/arcstats'
/**
 * Cgroup v1 does not distinguish cached directory entries from the kernel memory that processes
 * need. Kernel memory beyond this share of the limit is taken to be cache.
 */
const kernelShareMax = 1 / 16

export interface HostMemory {
  /** What stays available, so that the kernel need not drop the code of running programs. */
  readonly reserveMb: number
  /** The size of the machine or its lowest limit, less the reserve. */
  readonly usableMb: number
  /** Free memory and the caches that the kernel can drop. Undefined if a read has failed. */
  availableMb(): number | undefined
}

/** The limits are read once, here. */
export function openHostMemory(
  read: ReadText = readOrEmpty,
  machineBytes = totalmem(),
): HostMemory {
  const limits = memoryLimits(read).filter(({ bytes }) => bytes < machineBytes)
  const sizeMb = Math.floor(Math.min(machineBytes, ...limits.map(({ bytes }) => bytes)) / mebibyte)
  // 73 MiB of 512, 146 of 1024, and 192 of 2048.
  const reserveMb = Math.floor(Math.min(sizeMb / 7, 128 + sizeMb / 32, 512))
  const hasZfs = read(zfsCachePath) !== ''
  return {
    reserveMb,
    usableMb: sizeMb - reserveMb,
    availableMb() {
      const onMachine = numberAfter(/^MemAvailable: +(\d+)/m, read('/proc/meminfo')) * 1024
      const bytes = Math.min(
        onMachine + (hasZfs ? zfsCacheBytes(read) : 0),
        ...limits.map(limit => availableUnder(limit, read)),
      )
      return Number.isNaN(bytes) ? undefined : Math.max(0, bytes) / mebibyte
    },
  }
}

/** NaN if a file is unreadable, because the group would otherwise look empty or full. */
function availableUnder(limit: MemoryLimit, read: ReadText): number {
  let isComplete = true
  const bytes = availableBytes(limit, path => {
    const text = read(path)
    isComplete &&= text !== ''
    return text
  })
  if (!isComplete) return Number.NaN
  if (limit.version === 2) return bytes
  const kernelBytes = Number(read(join(limit.dir, 'memory.kmem.usage_in_bytes')))
  return bytes + Math.max(0, kernelBytes - limit.bytes * kernelShareMax)
}

function zfsCacheBytes(read: ReadText): number {
  const text = read(zfsCachePath)
  const bytes = numberAfter(/^size +\d+ +(\d+)/m, text)
  return Math.max(0, bytes - numberAfter(/^c_min +\d+ +(\d+)/m, text))
}

/** NaN if the text has no such number. */
function numberAfter(pattern: RegExp, text: string): number {
  return Number(pattern.exec(text)?.[1])
}
