/**
 * Cgroups of version 1, which has a hierarchy for each controller. Below fnd's own group, an
 * instance is `NAME/INSTANCE` for memory and pids, and `NAME/APP/INSTANCE` for the CPU. There,
 * `NAME` competes with fnd's own threads, so all apps together weigh as much as one of them.
 */

import { existsSync, readFileSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreCodes } from '../../../base/errors.ts'
import type { Controller, OwnGroup } from '../../../linux/own-cgroups.ts'
import { AppGroups, type Leaf, type Weights, withTopWeight } from './app-groups.ts'
import type { Cgroup, Cgroups, CpuSharing } from './cgroup.ts'
import {
  isRefusal,
  makeOwnDir,
  moveAll,
  moveProcess,
  procsFile,
  readFields,
  removeDirs,
  sweep,
  write,
  writeIfPresent,
} from './files.ts'

const weights: Weights = { file: 'cpu.shares', usual: 1024, max: 262_144 }
/** The allocation that fails may be a huge page, so the peak can stay this far below the limit. */
const limitSlackBytes = 4 * 2 ** 20
const heldFields = ['total_rss', 'total_shmem']

export function openV1(own: Record<Controller, OwnGroup | undefined>, name: string): Cgroups {
  const [memory, pids] = [own.memory, own.pids].map(group =>
    group?.version === 1 ? join(group.dir, name) : undefined,
  )
  const flat = [...new Set([memory, pids])].filter(dir => dir !== undefined)
  for (const dir of flat) makeOwnDir(dir)
  const { dir: cpu, sharing } = openCpu(own.cpu, name, flat)
  const apps = cpu === undefined ? undefined : new AppGroups(`${cpu}/`)
  const all = cpu === undefined ? flat : [...flat, cpu]
  return {
    hasMemory: memory !== undefined,
    hasPids: pids !== undefined,
    cpu: sharing,
    memoryBytes: () => (memory === undefined ? 0 : readFields(memory, 'memory.stat', heldFields)),
    async create(id, pidsMax, appId) {
      const dirs = flat.map(dir => join(dir, id))
      const limited = { memory: memory && join(memory, id), pids: pids && join(pids, id) }
      const group = new GroupV1(id, dirs, limited, apps)
      try {
        await settleAll([...dirs.map(dir => mkdir(dir)), group.moveToApp(appId)])
        group.limitPids(pidsMax)
        return group
      } catch (cause) {
        await group.remove()
        throw cause
      }
    },
    async sweep() {
      for (const dir of all) await sweep(dir)
    },
    remove: () => removeDirs(all),
  }
}

/** Like `Promise.all`, but waits for all promises even after one has rejected. */
async function settleAll(promises: readonly Promise<unknown>[]): Promise<void> {
  await Promise.allSettled(promises)
  await Promise.all(promises)
}

function openCpu(
  own: OwnGroup | undefined,
  name: string,
  taken: readonly string[],
): { dir?: string; sharing: CpuSharing } {
  const dir = own?.version === 1 ? join(own.dir, name) : undefined
  if (own === undefined || dir === undefined || taken.includes(dir)) {
    return { sharing: { refusal: 'the cpu controller has no cgroup hierarchy of its own' } }
  }
  try {
    makeOwnDir(dir)
  } catch (cause) {
    if (!isRefusal(cause)) throw cause
    return { sharing: { refusal: `cannot create CPU cgroups: ${cause.message}` } }
  }
  const hasLimits = existsSync(join(dir, 'cpu.cfs_quota_us'))
  return { dir, sharing: { fndWeight: 'that of all apps together', hasLimits } }
}

class GroupV1 implements Cgroup {
  readonly #name: string
  readonly #dirs: readonly string[]
  readonly #memory: string | undefined
  readonly #pids: string | undefined
  readonly #apps: AppGroups | undefined
  /** The instance's groups in the CPU hierarchy, the current one first. */
  readonly #leaves: Leaf[] = []

  constructor(
    name: string,
    dirs: readonly string[],
    limited: Record<'memory' | 'pids', string | undefined>,
    apps?: AppGroups,
  ) {
    this.#name = name
    this.#dirs = dirs
    this.#memory = limited.memory
    this.#pids = limited.pids
    this.#apps = apps
  }

  get #allDirs(): string[] {
    return [...this.#dirs, ...this.#leaves.slice(0, 1).map(leaf => leaf.dir)]
  }

  async join(pid: number): Promise<void> {
    for (const dir of this.#allDirs) await moveProcess(pid, dir)
  }

  spawnInside<T>(spawn: (procsFiles: readonly string[]) => T): T {
    const [leaf] = this.#leaves
    const act = () => spawn(this.#allDirs.map(procsFile))
    return leaf === undefined ? act() : withTopWeight(leaf, weights, act)
  }

  async moveToApp(appId: string | undefined): Promise<void> {
    if (this.#apps === undefined) return
    const [from] = this.#leaves
    const to = await this.#apps.add(this.#name, appId)
    this.#leaves.unshift(to)
    if (from === undefined) return
    await moveAll(from.dir, to.dir)
    await from.remove()
    this.#leaves.pop()
  }

  limitMemory(bytes: number): void {
    if (this.#memory === undefined) return
    // The limit with swap must never be below the limit on memory alone.
    write(this.#memory, 'memory.limit_in_bytes', bytes)
    writeIfPresent(this.#memory, 'memory.memsw.limit_in_bytes', bytes)
  }

  limitPids(max: number): void {
    if (this.#pids !== undefined) write(this.#pids, 'pids.max', max)
  }

  refusedForks(): number {
    return this.#pids === undefined ? 0 : readFields(this.#pids, 'pids.events', ['max'])
  }

  get pidsEventsPath(): string | undefined {
    return this.#pids && join(this.#pids, 'pids.events')
  }

  limitCpu(quotaUs: number | undefined): void {
    const [leaf] = this.#leaves
    // EINVAL: an ancestor has a lower limit, which then applies.
    if (leaf !== undefined)
      ignoreCodes(['EINVAL'], () => write(leaf.dir, 'cpu.cfs_quota_us', quotaUs ?? -1))
  }

  outOfMemoryKills(): number {
    return this.#readMemory('memory.oom_control', 'oom_kill')
  }

  hasReachedLimit(): boolean {
    const dir = this.#memory
    if (dir === undefined) return false
    const hasSwap = existsSync(join(dir, 'memory.memsw.limit_in_bytes'))
    const read = (name: string) =>
      Number(readFileSync(join(dir, `${hasSwap ? 'memory.memsw' : 'memory'}.${name}`), 'utf8'))
    return read('max_usage_in_bytes') >= read('limit_in_bytes') - limitSlackBytes
  }

  memoryBytes(): number {
    return this.#readMemory('memory.stat', ...heldFields)
  }

  #readMemory(file: string, ...names: string[]): number {
    return this.#memory === undefined ? 0 : readFields(this.#memory, file, names)
  }

  async remove(): Promise<void> {
    await removeDirs(this.#dirs)
    for (const leaf of this.#leaves.splice(0)) await leaf.remove()
  }
}
