/** The host's resources for functions. */
import { availableParallelism, totalmem } from 'node:os'
import { join } from 'node:path'
import { type CpuLimit, cpuLimit, memoryLimitBytes, readIfThere } from './process/own-groups.ts'

const mib = 1024 * 1024
/** Fn's headroom for everything that is not a function: a tenth, within these bounds. */
const headroomMbMin = 256
const headroomMbMax = 5 * 1024

/**
 * Memory that instances may take together, in MB: `bytesMax` if set, and never more than the host's
 * memory, or that of the cgroup fnd runs in, less the headroom and what is held in reserve.
 */
export function memoryMbFor(bytesMax: number, reserveMb: number): number {
  const hostMb = Math.floor(Math.min(totalmem(), memoryLimitBytes(readIfThere)) / mib)
  const headroomMb = Math.min(headroomMbMax, Math.max(headroomMbMin, Math.floor(hostMb / 10)))
  const availableMb = Math.max(0, hostMb - headroomMb - reserveMb)
  return bytesMax === 0 ? availableMb : Math.min(availableMb, Math.floor(bytesMax / mib))
}

/** What a process that fnd starts may be allowed at most: fnd's own hard limit of open files. */
export function openFilesHardMax(): number {
  return hardLimit('Max open files')
}

/** The corresponding limit on the processes of one user. */
export function processesHardMax(): number {
  return hardLimit('Max processes')
}

function hardLimit(name: string): number {
  const line = readIfThere('/proc/self/limits')
    .split('\n')
    .find(one => one.startsWith(name))
  const value = line?.slice(name.length).trim().split(/\s+/)[1]
  return value === undefined || value === 'unlimited' ? Number.POSITIVE_INFINITY : Number(value)
}

/** Cores that fnd and its functions can keep busy: at least one, and a part of one counts whole. */
export function coresFor(): number {
  return Math.max(1, Math.min(availableParallelism(), Math.ceil(cpuLimit(readIfThere).cores)))
}

/** Above this share of busy time the cores count as full. */
const coresShareMax = 0.85
/** Above this share of one core fnd itself is what calls wait for: it runs on one thread. */
const ownShareMax = 0.85
/** Weight of the newest look in `busy`: about the last five count. */
const busyWeight = 0.3

export interface CpuShares {
  /** Busy share, 0 to 1, of the cores that fnd and its functions may use. */
  readonly cores: number
  /** The share of one core that fnd itself used. */
  readonly own: number
}

/** CPU usage of a cgroup that has a quota. */
interface GroupShares {
  /** The used share of the quota; undefined where the kernel does not tell. */
  readonly used: number | undefined
  /** The cgroup was throttled in most periods. */
  readonly isHeldBack: boolean
}

/** CPU usage between two readings (proc(5), `/proc/stat`; cgroups(7), `cpu.stat`). */
export class Cores {
  readonly #limit: CpuLimit = cpuLimit(readIfThere)
  #busyTicks = 0
  #allTicks = 0
  #groupUs = 0
  #throttled = 0
  #periods = 0
  #own = process.cpuUsage()
  #lookedAtMs = performance.now()
  /** Share of the cores that is in use lately, or of fnd's own thread where that is more. */
  busy = 0

  constructor() {
    this.#look()
  }

  /**
   * Whether more instances could not run at all: the host's cores are full, or fnd's own thread is,
   * or the kernel holds its control group back.
   */
  areFull(): boolean {
    const { host, own, group } = this.#look()
    const busy = group?.isHeldBack ? 1 : Math.min(1, Math.max(host, own))
    this.busy += busyWeight * (busy - this.busy)
    return host > coresShareMax || own > ownShareMax || group?.isHeldBack === true
  }

  shares(): CpuShares {
    const { host, own, group } = this.#look()
    return { cores: group?.isHeldBack ? 1 : (group?.used ?? host), own }
  }

  #look() {
    const nowMs = performance.now()
    const passedUs = 1000 * Math.max(1, nowMs - this.#lookedAtMs)
    this.#lookedAtMs = nowMs
    const { user, system } = process.cpuUsage(this.#own)
    this.#own = process.cpuUsage()
    const own = (user + system) / passedUs
    return { host: this.#hostShare(), own, group: this.#groupShares(passedUs) }
  }

  #groupShares(passedUs: number): GroupShares | undefined {
    const { cores, dir } = this.#limit
    if (cores === Number.POSITIVE_INFINITY) return undefined
    const text = readIfThere(join(dir, 'cpu.stat'))
    const usedUs = Number(/^usage_usec (\d+)$/m.exec(text)?.[1])
    const throttled = Number(/^nr_throttled (\d+)$/m.exec(text)?.[1] ?? 0)
    const periods = Number(/^nr_periods (\d+)$/m.exec(text)?.[1] ?? 0)
    const used = (usedUs - this.#groupUs) / (passedUs * cores)
    const isHeldBack = 2 * (throttled - this.#throttled) > periods - this.#periods
    this.#groupUs = usedUs
    this.#throttled = throttled
    this.#periods = periods
    return { used: Number.isNaN(used) ? undefined : Math.min(1, used), isHeldBack }
  }

  #hostShare(): number {
    const [line = ''] = readIfThere('/proc/stat').split('\n', 1)
    // Cannot be read just now; then what the host's cores do stays unknown until the next look.
    if (line === '') return 0
    const ticks = line.split(/ +/).slice(1, 9).map(Number)
    const all = ticks.reduce((sum, one) => sum + one, 0)
    // The fourth and fifth are idle time, without and with a disk to wait for.
    const busy = all - (ticks[3] ?? 0) - (ticks[4] ?? 0)
    const share = (busy - this.#busyTicks) / Math.max(1, all - this.#allTicks)
    this.#busyTicks = busy
    this.#allTicks = all
    return share
  }
}
