/** Tests reading cgroup limits from the files of hosts and containers. */

import { describe, expect, test } from 'bun:test'
import { execFileSync } from 'node:child_process'
import { busyShareOf } from '../../src/exec/host/host.ts'
import { pageSize } from '../../src/exec/process/proc.ts'
import { cpuLimit, memoryLimits, ownGroup, type ReadText } from '../../src/linux/own-cgroups.ts'

const gib = 2 ** 30
const mountOf = (root: string, point: string, type: string, options: string) =>
  `31 22 0:28 ${root} ${point} rw,relatime - ${type} ${type} rw,${options}`

function files(contents: Record<string, string>): ReadText {
  return path => contents[path] ?? ''
}

function memoryLimitBytes(read: ReadText): number {
  return Math.min(...memoryLimits(read).map(({ bytes }) => bytes))
}

const fs = '/sys/fs/cgroup'
const unified = { '/proc/self/mountinfo': mountOf('/', fs, 'cgroup2', 'nsdelegate') }

describe('version 2', () => {
  test('MemoryMax and CPUQuota of a service are read from its own group', () => {
    const service = `${fs}/system.slice/fnd.service`
    const read = files({
      ...unified,
      '/proc/self/cgroup': '0::/system.slice/fnd.service',
      [`${service}/memory.max`]: String(gib),
      [`${service}/memory.high`]: 'max',
      [`${service}/cpu.max`]: '150000 100000',
      [`${fs}/system.slice/memory.max`]: 'max',
      [`${fs}/system.slice/cpu.max`]: 'max 100000',
    })
    expect(memoryLimitBytes(read)).toBe(gib)
    expect(cpuLimit(read)).toEqual({ cores: 1.5, dir: service })
  })

  test('the lowest ancestor limit applies, also after fnd moved to a leaf', () => {
    const read = files({
      ...unified,
      '/proc/self/cgroup': '0::/user.slice/fnd/main',
      [`${fs}/user.slice/memory.max`]: String(4 * gib),
      [`${fs}/user.slice/fnd/memory.high`]: String(2 * gib),
      [`${fs}/user.slice/cpu.max`]: '50000 100000',
    })
    expect(memoryLimitBytes(read)).toBe(2 * gib)
    expect(cpuLimit(read).cores).toBe(0.5)
  })

  test('a container sees its own group as the root', () => {
    const read = files({
      ...unified,
      '/proc/self/cgroup': '0::/',
      [`${fs}/memory.max`]: String(gib),
    })
    expect(memoryLimitBytes(read)).toBe(gib)
    expect(cpuLimit(read).cores).toBe(Number.POSITIVE_INFINITY)
  })
})

describe('version 1', () => {
  const mounts = (root: string) =>
    [
      mountOf(root, `${fs}/memory`, 'cgroup', 'memory'),
      mountOf(root, `${fs}/cpu,cpuacct`, 'cgroup', 'cpu,cpuacct'),
      mountOf('/', `${fs}/unified`, 'cgroup2', ''),
    ].join('\n')

  test('the limits of a service are read', () => {
    const read = files({
      '/proc/self/mountinfo': mounts('/'),
      '/proc/self/cgroup': '4:memory:/a.slice/fnd\n2:cpu,cpuacct:/a.slice\n0::/a.slice/fnd',
      [`${fs}/memory/a.slice/memory.limit_in_bytes`]: String(gib),
      [`${fs}/memory/a.slice/fnd/memory.limit_in_bytes`]: '9223372036854771712',
      [`${fs}/cpu,cpuacct/a.slice/cpu.cfs_quota_us`]: '200000',
      [`${fs}/cpu,cpuacct/a.slice/cpu.cfs_period_us`]: '100000',
    })
    expect(memoryLimitBytes(read)).toBe(gib)
    expect(cpuLimit(read).cores).toBe(2)
  })

  test.each(['/docker/ab', '/elsewhere'])('a container whose mount shows %s', root => {
    const read = files({
      '/proc/self/mountinfo': mounts(root),
      '/proc/self/cgroup': '4:memory:/docker/ab\n2:cpu,cpuacct:/docker/ab',
      [`${fs}/memory/memory.limit_in_bytes`]: String(gib),
      [`${fs}/cpu,cpuacct/cpu.cfs_quota_us`]: '-1',
      [`${fs}/cpu,cpuacct/cpu.cfs_period_us`]: '100000',
    })
    expect(memoryLimitBytes(read)).toBe(gib)
    expect(cpuLimit(read).cores).toBe(Number.POSITIVE_INFINITY)
  })
})

test('a host without control groups has no limits', () => {
  const read = files({ '/proc/self/mountinfo': '22 1 8:1 / / rw - ext4 /dev/sda1 rw' })
  expect(ownGroup('memory', read)).toBeUndefined()
  expect(memoryLimitBytes(read)).toBe(Number.POSITIVE_INFINITY)
})

test('the page size is that of the system', () => {
  expect(pageSize()).toBe(Number(execFileSync('getconf', ['PAGESIZE'], { encoding: 'utf8' })))
})

test('under a CPU quota, other programs count only once they leave less than the quota', () => {
  const idle = { used: 0.1, isThrottled: false }
  expect(busyShareOf({ share: 0.7, cores: 2 }, 0.25, idle)).toBe(0.1)
  expect(busyShareOf({ share: 0.75, cores: 2 }, 1, idle)).toBe(0.5)
  expect(busyShareOf({ share: 0.1, cores: 2 }, 0.25, { ...idle, isThrottled: true })).toBe(1)
  expect(busyShareOf({ share: 0.7, cores: 2 }, Number.POSITIVE_INFINITY, undefined)).toBe(0.7)
})
