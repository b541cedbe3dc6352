/**
 * Keeps one cgroup for each app that has instances, with the instances' groups below it. The kernel
 * gives sibling groups equal CPU weights, so an app gains nothing by more instances or processes.
 */
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { removeDirs, write } from './files.ts'

/** The cgroup of one instance. */
export interface Leaf {
  readonly dir: string
  readonly appDir: string
  /** Also removes the app's group, with its last instance. */
  remove(): Promise<void>
}

/** The file that holds a group's CPU weight, and its values. */
export interface Weights {
  readonly file: string
  readonly usual: number
  readonly max: number
}

interface AppGroup {
  readonly dir: string
  readonly created: Promise<void>
  users: number
}

export class AppGroups {
  readonly #prefix: string
  readonly #prepare: ((dir: string) => Promise<void>) | undefined
  readonly #groups = new Map<string, AppGroup>()
  #count = 0

  /** The paths of the apps' groups begin with `prefix`. */
  constructor(prefix: string, prepare?: (dir: string) => Promise<void>) {
    this.#prefix = prefix
    this.#prepare = prepare
  }

  /** Spare runtimes have no app yet, and share one group. */
  async add(name: string, appId = 'spare'): Promise<Leaf> {
    const group = this.#groups.get(appId) ?? this.#create(appId)
    group.users += 1
    const dir = join(group.dir, name)
    const remove = async () => {
      await removeDirs([dir])
      group.users -= 1
      if (group.users > 0) return
      this.#groups.delete(appId)
      await removeDirs([group.dir])
    }
    try {
      await group.created
      await mkdir(dir)
    } catch (cause) {
      await remove()
      throw cause
    }
    return { dir, appDir: group.dir, remove }
  }

  #create(appId: string): AppGroup {
    // The number keeps the group apart from the app's previous one, which may still be in removal.
    this.#count += 1
    const dir = `${this.#prefix}${appId.replace(/\W/g, '')}-${this.#count}`
    const group = { dir, created: mkdir(dir).then(() => this.#prepare?.(dir)), users: 0 }
    this.#groups.set(appId, group)
    return group
  }
}

/** Runs `act` while the instance and its app have the highest weight. */
export function withTopWeight<T>(leaf: Leaf, { file, usual, max }: Weights, act: () => T): T {
  const set = (weight: number) => {
    for (const dir of [leaf.appDir, leaf.dir]) write(dir, file, weight)
  }
  try {
    set(max)
    return act()
  } finally {
    set(usual)
  }
}
