/** Measures the cores and limits that the host offers to functions. */
import { availableParallelism, cpus } from 'node:os'
import { join } from 'node:path'
import { type CpuLimit, cpuAccountOf, cpuLimit, readOrEmpty } from '../../linux/own-cgroups.ts'

/** fnd's own hard limit of open files, which is also the most that its children can get. */
export function openFilesHardMax(): number {
  return hardLimit('Max open files')
}

/** fnd's own hard limit on the processes of one user. */
export function processesHardMax(): number {
  return hardLimit('Max processes')
}

/** `name` is the label of a line in /proc/self/limits. */
export function hardLimit(name: string): number {
  const line = readOrEmpty('/proc/self/limits')
    .split('\n')
    .find(one => one.startsWith(name))
  const value = line?.slice(name.length).trim().split(/\s+/)[1]
  return value === undefined || value === 'unlimited' ? Number.POSITIVE_INFINITY : Number(value)
}

/** Cores that fnd and its functions can use: at least one, with a fractional quota rounded up. */
export function availableCores(): number {
  return Math.max(1, Math.min(availableParallelism(), Math.ceil(cpuLimit(readOrEmpty).cores)))
}

/** Above this share of busy time the cores count as full. */
const coresShareMax = 0.85
/** Above this share of one core, fnd's single thread is the bottleneck. */
const ownShareMax = 0.85
/** The age at which a sample has lost half of its weight in `busy`. */
const busyHalfLifeMs = 200

/** The kernel enforces a quota in periods of 100 ms, so a shorter sample shows only bursts. */
const groupSampleMsMin = 250

export interface CpuShares {
  /** Busy share, 0 to 1, of the cores that fnd and its functions may use. */
  readonly cores: number
  /** The share of one core that fnd itself used. */
  readonly own: number
}

/** CPU usage of a cgroup that has a quota. */
interface GroupShares {
  /** The used share of the quota; undefined if the kernel does not report it. */
  readonly used: number | undefined
  /** The cgroup was throttled in most periods. */
  readonly isThrottled: boolean
}

/**
 * The busy share of what fnd may use. Under a quota, the host's other programs matter only once
 * they leave less than the quota.
 */
export function busyShareOf(
  host: { readonly share: number; readonly cores: number },
  quotaCores: number,
  group: GroupShares | undefined,
): number {
  if (group === undefined) return host.share
  if (group.isThrottled) return 1
  const idleCores = (1 - host.share) * host.cores
  return Math.max(group.used ?? 0, 1 - idleCores / Math.min(quotaCores, host.cores))
}

/** CPU usage between two readings (proc(5), `/proc/stat`; cgroups(7), `cpu.stat`). */
export class Cores {
  readonly #limit: CpuLimit = cpuLimit(readOrEmpty)
  readonly #accountPath = cpuAccountOf(this.#limit.dir, readOrEmpty)
  readonly #hostCores = cpus().length
  #group: GroupShares | undefined
  #groupSampledAtMs = Number.NEGATIVE_INFINITY
  #busyTicks = 0
  #allTicks = 0
  #groupUs = 0
  #throttled = 0
  #periods = 0
  #own = process.cpuUsage()
  #sampledAtMs = performance.now()
  /** Smoothed utilisation of the cores, or of fnd's own thread if that is higher. */
  busy = 0

  constructor() {
    this.#sample()
  }

  /**
   * Whether more instances would get no CPU time: the host's cores or fnd's own thread are
   * saturated, or the kernel throttles fnd's cgroup.
   */
  areFull(): boolean {
    const weight = 1 - 0.5 ** ((performance.now() - this.#sampledAtMs) / busyHalfLifeMs)
    const { host, own, group } = this.#sample()
    const share = busyShareOf({ share: host, cores: this.#hostCores }, this.#limit.cores, group)
    const busy = Math.min(1, Math.max(share, own))
    this.busy += weight * (busy - this.busy)
    return share > coresShareMax || own > ownShareMax
  }

  shares(): CpuShares {
    const { host, own, group } = this.#sample()
    return { cores: group?.isThrottled ? 1 : (group?.used ?? host), own }
  }

  #sample() {
    const nowMs = performance.now()
    const elapsedUs = 1000 * Math.max(1, nowMs - this.#sampledAtMs)
    this.#sampledAtMs = nowMs
    const { user, system } = process.cpuUsage(this.#own)
    this.#own = process.cpuUsage()
    const own = (user + system) / elapsedUs
    return { host: this.#hostShare(), own, group: this.#groupShares(nowMs) }
  }

  #groupShares(nowMs: number): GroupShares | undefined {
    const { cores, dir } = this.#limit
    if (cores === Number.POSITIVE_INFINITY) return undefined
    const elapsedMs = nowMs - this.#groupSampledAtMs
    if (elapsedMs < groupSampleMsMin) return this.#group
    this.#groupSampledAtMs = nowMs
    const text = readOrEmpty(join(dir, 'cpu.stat'))
    const usedUs =
      this.#accountPath === undefined
        ? Number(/^usage_usec (\d+)$/m.exec(text)?.[1])
        : Number.parseInt(readOrEmpty(this.#accountPath), 10) / 1000
    const throttled = Number(/^nr_throttled (\d+)$/m.exec(text)?.[1] ?? 0)
    const periods = Number(/^nr_periods (\d+)$/m.exec(text)?.[1] ?? 0)
    const used = (usedUs - this.#groupUs) / (1000 * elapsedMs * cores)
    const isThrottled = 2 * (throttled - this.#throttled) > periods - this.#periods
    this.#groupUs = usedUs
    this.#throttled = throttled
    this.#periods = periods
    this.#group = { used: Number.isNaN(used) ? undefined : Math.min(1, used), isThrottled }
    return this.#group
  }

  #hostShare(): number {
    const [line = ''] = readOrEmpty('/proc/stat').split('\n', 1)
    // Unreadable at the moment: the host's usage is unknown until the next sample.
    if (line === '') return 0
    const ticks = line.split(/ +/).slice(1, 9).map(Number)
    const all = ticks.reduce((sum, one) => sum + one, 0)
    // The fourth and fifth fields are idle and iowait.
    const busy = all - (ticks[3] ?? 0) - (ticks[4] ?? 0)
    const share = (busy - this.#busyTicks) / Math.max(1, all - this.#allTicks)
    this.#busyTicks = busy
    this.#allTicks = all
    return share
  }
}
