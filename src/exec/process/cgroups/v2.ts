/**
 * Cgroups of version 2, which has one hierarchy. Below the group in which fnd was started, fnd
 * itself is in `main`, and an instance in `NAME-APP/INSTANCE`.
 */

import { existsSync, mkdirSync, readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { ignoreCodes } from '../../../base/errors.ts'
import type { OwnGroup } from '../../../linux/own-cgroups.ts'
import { cpuPeriodUs } from '../../host/cpu-quota.ts'
import { AppGroups, type Leaf, type Weights, withTopWeight } from './app-groups.ts'
import type { Cgroup, Cgroups, CpuSharing } from './cgroup.ts'
import { checkDelegation } from './delegation.ts'
import {
  isRefusal,
  moveAll,
  moveProcess,
  pidsIn,
  procsFile,
  readFields,
  refusal,
  sweep,
  write,
  writeIfPresent,
} from './files.ts'

const weights: Weights = { file: 'cpu.weight', usual: 100, max: 10_000 }
/**
 * fnd's CPU weight as a multiple of an app's. More would let a flood of connections starve the apps
 * on a small machine.
 */
const fndFactor = 4
const fndLeaf = 'main'
const heldFields = ['anon', 'shmem']

export function openV2(group: OwnGroup, name: string): Cgroups {
  const { top } = group
  // In a container, an earlier fnd has moved the process that starts fnd into the leaf.
  const own = group.dir === join(top, fndLeaf) && !isRoot(top) ? dirname(group.dir) : group.dir
  if (own !== top) checkOwnership(own)
  const controllers = readFileSync(join(own, 'cgroup.controllers'), 'utf8').split(/\s+/)
  for (const needed of ['memory', 'pids']) {
    if (!controllers.includes(needed)) throw refusal(`the cgroup has no ${needed} controller`)
  }
  enableLimits(own)
  const cpu = controllers.includes('cpu')
    ? enableCpu(own)
    : { refusal: 'the cgroup has no cpu controller' }
  const hasCpu = !('refusal' in cpu)
  // This write waits for any move of a process that is under way, so it runs on a pool thread.
  const apps = new AppGroups(join(own, `${name}-`), dir =>
    writeFile(join(dir, 'cgroup.subtree_control'), `${hasCpu ? '+cpu ' : ''}+memory +pids`),
  )
  return {
    hasMemory: true,
    hasPids: true,
    cpu,
    memoryBytes: () => readFields(own, 'memory.stat', heldFields),
    async create(id, pidsMax, appId) {
      const addLeaf = (app: string | undefined) => addLimitedLeaf(apps, id, pidsMax, app)
      return new GroupV2(await addLeaf(appId), hasCpu ? addLeaf : undefined)
    },
    sweep: () => sweep(own, name),
    remove: () => sweep(own, name),
  }
}

function checkOwnership(own: string): void {
  if (pidsIn(own).some(pid => pid !== process.pid)) {
    throw refusal('fnd shares its cgroup with other processes')
  }
  checkDelegation(own)
}

/** Only the root cgroup may have both processes and children. */
function isRoot(dir: string): boolean {
  return !existsSync(join(dir, 'cgroup.type'))
}

/**
 * A group whose children have controllers may hold no processes, so fnd moves to a leaf. If the
 * group is the root of a container, the other processes in it (pid 1, a shell) belong to that
 * container too, and are moved as well.
 */
function moveToLeaf(own: string): void {
  const leaf = join(own, fndLeaf)
  mkdirSync(leaf, { recursive: true })
  for (const pid of pidsIn(own)) ignoreCodes(['ESRCH'], () => write(leaf, 'cgroup.procs', pid))
}

/** Tries again if a process has entered the group meanwhile, as those of `docker exec` do. */
function enableLimits(own: string, retries = 3): void {
  if (!isRoot(own)) moveToLeaf(own)
  try {
    write(own, 'cgroup.subtree_control', '+memory +pids')
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code !== 'EBUSY' || retries === 0) throw cause
    enableLimits(own, retries - 1)
  }
}

function enableCpu(own: string): CpuSharing {
  try {
    write(own, 'cgroup.subtree_control', '+cpu')
    if (isRoot(own)) return { fndWeight: 'no higher, in the root cgroup', hasLimits: true }
    const leaf = join(own, fndLeaf)
    write(leaf, weights.file, fndFactor * weights.usual)
    const hasLimits = existsSync(join(leaf, 'cpu.max'))
    return { fndWeight: `${fndFactor} times that of an app`, hasLimits }
  } catch (cause) {
    if (!isRefusal(cause)) throw cause
    return { refusal: `cannot enable the cpu controller: ${cause.message}` }
  }
}

async function addLimitedLeaf(
  apps: AppGroups,
  name: string,
  pidsMax: number,
  appId: string | undefined,
): Promise<Leaf> {
  const leaf = await apps.add(name, appId)
  try {
    write(leaf.dir, 'pids.max', pidsMax)
    write(leaf.dir, 'memory.oom.group', 1)
    return leaf
  } catch (cause) {
    await leaf.remove()
    throw cause
  }
}

class GroupV2 implements Cgroup {
  #leaf: Leaf
  /** The group that the process had as a spare. Memory stays charged where it was allocated. */
  #former: Leaf | undefined
  /** Undefined without the cpu controller, when a move would gain nothing. */
  readonly #addLeaf: ((appId: string) => Promise<Leaf>) | undefined
  #bytesMax: number | undefined
  /** Set if the limit has changed since the group was created. */
  #pidsMax: number | undefined

  constructor(leaf: Leaf, addLeaf: ((appId: string) => Promise<Leaf>) | undefined) {
    this.#leaf = leaf
    this.#addLeaf = addLeaf
  }

  join(pid: number): Promise<void> {
    return moveProcess(pid, this.#leaf.dir)
  }

  spawnInside<T>(spawn: (procsFiles: readonly string[]) => T): T {
    const act = () => spawn([procsFile(this.#leaf.dir)])
    return this.#addLeaf === undefined ? act() : withTopWeight(this.#leaf, weights, act)
  }

  async moveToApp(appId: string): Promise<void> {
    if (this.#addLeaf === undefined) return
    const runtimeBytes = this.memoryBytes()
    const to = await this.#addLeaf(appId)
    this.#former = this.#leaf
    this.#leaf = to
    if (this.#bytesMax !== undefined) this.limitMemory(Math.max(0, this.#bytesMax - runtimeBytes))
    if (this.#pidsMax !== undefined) this.limitPids(this.#pidsMax)
    await moveAll(this.#former.dir, to.dir)
  }

  limitMemory(bytes: number): void {
    this.#bytesMax = bytes
    write(this.#leaf.dir, 'memory.max', bytes)
    writeIfPresent(this.#leaf.dir, 'memory.swap.max', 0)
  }

  limitPids(max: number): void {
    this.#pidsMax = max
    write(this.#leaf.dir, 'pids.max', max)
  }

  refusedForks(): number {
    return this.#sum('pids.events', 'max')
  }

  get pidsEventsPath(): string {
    return join(this.#leaf.dir, 'pids.events')
  }

  limitCpu(quotaUs: number | undefined): void {
    writeIfPresent(this.#leaf.dir, 'cpu.max', `${quotaUs ?? 'max'} ${cpuPeriodUs}`)
  }

  outOfMemoryKills(): number {
    return this.#sum('memory.events', 'oom_kill')
  }

  hasReachedLimit(): boolean {
    return this.#sum('memory.events', 'oom') > 0
  }

  memoryBytes(): number {
    return this.#sum('memory.stat', ...heldFields)
  }

  #sum(file: string, ...names: string[]): number {
    const former = this.#former === undefined ? 0 : readFields(this.#former.dir, file, names)
    return former + readFields(this.#leaf.dir, file, names)
  }

  async remove(): Promise<void> {
    await this.#leaf.remove()
    await this.#former?.remove()
  }
}
