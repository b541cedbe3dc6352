/** Reads the memory and CPU usage of a container from its cgroups, if it runs on this host. */
import { readFileSync } from 'node:fs'
import { isSystemError } from '../../../linux/errors.ts'

const root = '/sys/fs/cgroup'
const anyContainerId = /[0-9a-f]{64}/

/** Whether the local process with this pid is in the container; the daemon may be remote. */
export function isInContainer(pid: number, containerId: string): boolean {
  try {
    return readFileSync(`/proc/${pid}/cgroup`, 'utf8').includes(containerId)
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    return false
  }
}

/** Resident bytes; undefined if the container has exited or runs on another host. */
export function containerMemoryBytes(pid: number | undefined): number | undefined {
  const one = read(pid, 'memory', 'memory.stat', /^total_rss (\d+)$/m)
  return one ?? read(pid, '', 'memory.stat', /^anon (\d+)$/m)
}

/** Includes shared memory, in which a database keeps its buffers. */
export function containerHeldBytes(pid: number | undefined): number | undefined {
  const resident = containerMemoryBytes(pid)
  const shared =
    read(pid, 'memory', 'memory.stat', /^total_shmem (\d+)$/m) ??
    read(pid, '', 'memory.stat', /^shmem (\d+)$/m)
  return resident === undefined ? undefined : resident + (shared ?? 0)
}

export function containerOutOfMemoryKills(pid: number | undefined): number {
  const count = /^oom_kill (\d+)$/m
  return (
    read(pid, 'memory', 'memory.oom_control', count) ?? read(pid, '', 'memory.events', count) ?? 0
  )
}

/** The processes of the container that `pid` is in. */
export function containerPids(pid: number): number[] {
  const list = readText(pid, 'memory', 'cgroup.procs') ?? readText(pid, '', 'cgroup.procs') ?? ''
  return list.split('\n').filter(Boolean).map(Number)
}

/**
 * Returns a function that reads how often the process limit has refused a fork or a thread. The
 * function works for a moment after the container's exit too, and then returns undefined.
 */
export function refusedForksCounter(pid: number | undefined): () => number | undefined {
  const dir = cgroupOf(pid, 'pids') ?? cgroupOf(pid, '')
  return () => {
    const count = dir && /^max (\d+)$/m.exec(readIfPresent(`${dir}/pids.events`) ?? '')?.[1]
    return count ? Number(count) : undefined
  }
}

/** CPU time in ms of all processes that ran in the container. */
export function containerCpuMs(pid: number | undefined): number | undefined {
  const nanoseconds = read(pid, 'cpuacct', 'cpuacct.usage', /^(\d+)$/m)
  if (nanoseconds !== undefined) return nanoseconds / 1e6
  const microseconds = read(pid, '', 'cpu.stat', /^usage_usec (\d+)$/m)
  return microseconds === undefined ? undefined : microseconds / 1e3
}

/** `controller` names a controller of cgroup v1, or is `''` for the one hierarchy of cgroup v2. */
function read(
  pid: number | undefined,
  controller: string,
  file: string,
  number: RegExp,
): number | undefined {
  const found = number.exec(readText(pid, controller, file) ?? '')
  return found === null ? undefined : Number(found[1])
}

function readText(pid: number | undefined, controller: string, file: string): string | undefined {
  const dir = cgroupOf(pid, controller)
  return dir && readIfPresent(`${dir}/${file}`)
}

/** The directory of the container's cgroup for that controller. */
export function cgroupOf(pid: number | undefined, controller: string): string | undefined {
  if (pid === undefined || pid === 0) return undefined
  const groups = readIfPresent(`/proc/${pid}/cgroup`)?.split('\n') ?? []
  const own = groups
    .map(line => /^\d+:([^:]*):(.*)$/.exec(line))
    .find(match => match?.[1]?.split(',').includes(controller))
  const path = own?.[2]
  // cgroup v1 shows an exiting process in the root group, which has the figures of the machine.
  if (path === undefined || !anyContainerId.test(path)) return undefined
  return `${root}/${controller}${path}`
}

/** Undefined after any system error, because a process or a cgroup can go at any moment. */
export function readIfPresent(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8')
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    return undefined
  }
}
