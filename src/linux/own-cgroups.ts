/**
 * Finds the cgroups that fnd itself is in, and their limits (cgroups(7), versions 1 and 2). A limit
 * may be set on any ancestor, such as the cgroup of a systemd service or of a container.
 */

import { readFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { ignoreCodes } from '../base/errors.ts'
import { type Mount, parseMountInfo } from '../base/parse/mount-info.ts'

export type Controller = 'memory' | 'pids' | 'cpu'

export interface OwnGroup {
  readonly version: 1 | 2
  readonly dir: string
  /** Where its hierarchy is mounted: the topmost group that can be seen. */
  readonly top: string
}

/** Returns the contents of a file; `''` if it is missing or unreadable. */
export type ReadText = (path: string) => string

/** Undefined where the hierarchy of this controller is not mounted. */
export function ownGroup(controller: Controller | 'cpuacct', read: ReadText): OwnGroup | undefined {
  const mounts = parseMountInfo(read('/proc/self/mountinfo'))
  const lines = read('/proc/self/cgroup').trimEnd().split('\n')
  const line = lines.find(text => text.split(':')[1]?.split(',').includes(controller))
  const mount = mounts.find(m => m.type === 'cgroup' && m.fileSystemOptions.includes(controller))
  if (line !== undefined && mount !== undefined) return groupAt(1, mount, line)
  const unified = lines.find(text => text.startsWith('0::'))
  const unifiedMount = mounts.find(m => m.type === 'cgroup2')
  if (unified === undefined || unifiedMount === undefined) return undefined
  return groupAt(2, unifiedMount, unified)
}

function groupAt(version: 1 | 2, mount: Mount, line: string): OwnGroup {
  const path = relative(mount.root, line.split(':').slice(2).join(':'))
  // A container may see a subtree of the hierarchy that does not contain its own path.
  const dir = path.startsWith('..') ? mount.point : join(mount.point, path)
  return { version, dir, top: mount.point }
}

/** The group and its visible ancestors. */
function withParents({ dir, top }: OwnGroup): string[] {
  const dirs = [dir]
  for (let at = dir; at !== top && at !== dirname(at);) {
    at = dirname(at)
    dirs.push(at)
  }
  return dirs
}

export interface MemoryLimit {
  readonly bytes: number
  readonly version: 1 | 2
  /** The group that has this limit. */
  readonly dir: string
}

export function memoryLimits(read: ReadText): MemoryLimit[] {
  const group = ownGroup('memory', read)
  if (group === undefined) return []
  const { version } = group
  // Above `memory.high` the kernel throttles a group almost to a halt.
  const files = version === 1 ? ['memory.limit_in_bytes'] : ['memory.max', 'memory.high']
  return withParents(group)
    .flatMap(dir => files.map(file => ({ bytes: Number(read(join(dir, file))), version, dir })))
    .filter(({ bytes }) => bytes > 0)
}

/** What is left under a limit. Caches that the kernel can drop count as available. */
export function availableBytes({ bytes, version, dir }: MemoryLimit, read: ReadText): number {
  const used = Number(read(join(dir, version === 1 ? 'memory.usage_in_bytes' : 'memory.current')))
  const caches =
    version === 1
      ? /^total_(?:in)?active_file (\d+)/gm
      : /^(?:(?:in)?active_file|slab_reclaimable) (\d+)/gm
  const matches = read(join(dir, 'memory.stat')).matchAll(caches)
  return bytes - used + matches.reduce((sum, [, size]) => sum + Number(size), 0)
}

export interface CpuLimit {
  /** Cores' worth of time, which may be less than one; Infinity without a limit. */
  readonly cores: number
  /** The group that has this limit. */
  readonly dir: string
}

export function cpuLimit(read: ReadText): CpuLimit {
  const none = { cores: Number.POSITIVE_INFINITY, dir: '' }
  const group = ownGroup('cpu', read)
  if (group === undefined) return none
  return withParents(group)
    .map(dir => ({ cores: coresOf(dir, group.version, read), dir }))
    .reduce((least, one) => (one.cores < least.cores ? one : least), none)
}

/**
 * The file in which version 1 counts the CPU time of the group in `dir`. It belongs to another
 * controller, which may have a hierarchy of its own. Undefined if that has no such group.
 */
export function cpuAccountOf(dir: string, read: ReadText): string | undefined {
  const [cpu, account] = [ownGroup('cpu', read), ownGroup('cpuacct', read)]
  if (cpu?.version !== 1 || account?.version !== 1) return undefined
  const twin = join(account.top, relative(cpu.top, dir))
  return withParents(account).includes(twin) ? join(twin, 'cpuacct.usage') : undefined
}

function coresOf(dir: string, version: 1 | 2, read: ReadText): number {
  const [quota, period] =
    version === 2
      ? read(join(dir, 'cpu.max')).split(' ')
      : ['cpu.cfs_quota_us', 'cpu.cfs_period_us'].map(file => read(join(dir, file)))
  const cores = Number(quota) / Number(period)
  return cores > 0 ? cores : Number.POSITIVE_INFINITY
}

/** Returns `''` if the file is missing or unreadable: none of these files is worth a failure. */
export function readOrEmpty(path: string): string {
  const codes = ['ENOENT', 'ENOTDIR', 'EACCES', 'EMFILE', 'ENFILE', 'EOPNOTSUPP']
  return ignoreCodes(codes, () => readFileSync(path, 'utf8').trim()) ?? ''
}
