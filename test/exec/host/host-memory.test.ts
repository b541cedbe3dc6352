/** What the host has available, from the files of machines with and without cgroups. */
import { expect, test } from 'bun:test'
import { openHostMemory } from '../../../src/exec/host/host-memory.ts'

const mib = 2 ** 20
const fs = '/sys/fs/cgroup'
const machine = { '/proc/meminfo': `MemFree: 1 kB\nMemAvailable:    ${3000 * 1024} kB` }

function hostOf(files: Record<string, string | number>, machineMb = 4096) {
  return openHostMemory(path => String(files[path] ?? ''), machineMb * mib)
}

function stat(fieldsMb: Record<string, number>): string {
  return Object.entries(fieldsMb)
    .map(([name, mb]) => `${name} ${mb * mib}`)
    .join('\n')
}

const version2 = {
  ...machine,
  '/proc/self/mountinfo': `31 22 0:28 / ${fs} rw - cgroup2 cgroup2 rw`,
  '/proc/self/cgroup': '0::/small.slice/fnd.service',
  [`${fs}/small.slice/memory.max`]: 2048 * mib,
  [`${fs}/small.slice/memory.current`]: 2040 * mib,
  // `file` includes shared memory, which the kernel cannot drop.
  [`${fs}/small.slice/memory.stat`]: stat({
    file: 1200,
    shmem: 700,
    inactive_file: 300,
    active_file: 200,
    slab_reclaimable: 20,
  }),
  [`${fs}/small.slice/fnd.service/memory.max`]: 1024 * mib,
  [`${fs}/small.slice/fnd.service/memory.current`]: 100 * mib,
  [`${fs}/small.slice/fnd.service/memory.stat`]: stat({ anon: 100 }),
}

test.each([
  [512, 73],
  [2048, 192],
  [65_536, 512],
])('a machine of %d MiB without cgroups has a reserve of %d MiB', (sizeMb, reserveMb) => {
  const host = hostOf(machine, sizeMb)
  expect(host).toMatchObject({ reserveMb, usableMb: sizeMb - reserveMb })
  expect(host.availableMb()).toBe(3000)
})

test('the fullest of the machine and all ancestors counts, not the lowest limit', () => {
  expect(hostOf(version2).usableMb).toBe(1024 - 146)
  expect(hostOf(version2).availableMb()).toBe(528)
  expect(hostOf({ ...version2, '/proc/meminfo': 'MemAvailable: 10240 kB' }).availableMb()).toBe(10)
})

test('a file that cannot be read does not make the host look full', () => {
  expect(
    hostOf({ ...version2, [`${fs}/small.slice/memory.stat`]: '' }).availableMb(),
  ).toBeUndefined()
  expect(hostOf({}).availableMb()).toBeUndefined()
})

test.each([
  [40, 324],
  [264, 524],
])('on version 1, with %d MiB of kernel memory, %d MiB are available', (kernelMb, availableMb) => {
  const host = hostOf({
    ...machine,
    '/proc/self/mountinfo': `31 22 0:28 / ${fs}/memory rw - cgroup cgroup rw,memory`,
    '/proc/self/cgroup': '4:memory:/small',
    [`${fs}/memory/memory.limit_in_bytes`]: '9223372036854771712',
    [`${fs}/memory/small/memory.limit_in_bytes`]: 1024 * mib,
    [`${fs}/memory/small/memory.usage_in_bytes`]: 1000 * mib,
    [`${fs}/memory/small/memory.kmem.usage_in_bytes`]: kernelMb * mib,
    [`${fs}/memory/small/memory.stat`]: stat({ active_file: 5, total_active_file: 300 }),
  })
  expect(host.availableMb()).toBe(availableMb)
})

test('the cache of ZFS is available, down to its minimum', () => {
  const arcstats = `c_min   4    ${100 * mib}\nsize    4    ${600 * mib}\ndata_size 4 1`
  expect(hostOf({ ...machine, '/proc/spl/kstat/zfs/arcstats': arcstats }).availableMb()).toBe(3500)
})
