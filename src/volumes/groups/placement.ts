/** Keeps the volumes of a replica group's members on different nodes. */

import { FndError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import { replicaGroupOf } from '../../model/services/replica-groups.ts'
import { appOfVolume, type Volume } from '../../model/volumes/volume.ts'
import { hasVolume, volumeNameOf } from '../../model/volumes/volume-settings.ts'
import { awaitedByDrain, maySpread } from '../../rollout/groups/decide.ts'
import type { ReplicaGroups } from '../../rollout/groups/replica-groups.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { VolumeGroups } from '../deps.ts'
import type { FunctionUsers } from '../users.ts'
import type { VolumeView } from '../view.ts'
import { type MemberStep, memberStep } from './decide.ts'

export interface PlacementDeps {
  readonly cluster: ClusterParts
  readonly groups: ReplicaGroups
  readonly log: Logger
  /** Whether a move off the node would cut off a job or another command of the app. */
  readonly hasCommands: (node: number, app: string) => Promise<boolean>
}

const checkEveryMs = 1000

export class GroupPlacement implements VolumeGroups {
  readonly #deps: PlacementDeps
  readonly #users: FunctionUsers
  readonly #view: () => VolumeView
  /** By the id of the volume. */
  readonly #attempts = new Map<string, { checkedMs: number; triedMs: number; count: number }>()

  constructor(deps: PlacementDeps, users: FunctionUsers, view: () => VolumeView) {
    this.#deps = deps
    this.#users = users
    this.#view = view
    deps.cluster.store.onTable('volumes', () => {
      for (const id of this.#attempts.keys())
        if (deps.cluster.store.state.isVolumeDeleted(id)) this.#attempts.delete(id)
    })
  }

  groupOf(name: string): string | undefined {
    return this.#users.members.of(name).flatMap(({ fn }) => replicaGroupOf(fn.annotations) ?? [])[0]
  }

  apartFrom(name: string, routes: readonly FnRoute[] = this.#users.members.of(name)): string[] {
    const volumes = this.#deps.groups.routesWith(routes).filter(hasVolume).map(volumeNameOf)
    return [...new Set(volumes)].filter(one => one !== name)
  }

  waitForOthers(name: string, only?: readonly string[]): Promise<void> {
    return this.#deps.groups.waitForOthers(name, this.#usersOf(name, only))
  }

  checkMayRelease(name: string, only?: readonly string[]): Promise<void> {
    return this.#deps.groups.checkMayRelease(this.#usersOf(name, only))
  }

  #usersOf(name: string, only: readonly string[] | undefined): FnRoute[] {
    return this.#users.members.of(name).filter(({ fn }) => only?.includes(fn.name) ?? true)
  }

  /** The nodes that could have the volume, the best first. The current home may be among them. */
  async nodesFor(name: string): Promise<number[]> {
    return this.#view().candidates(await this.#users.fittingNodes(name), this.apartFrom(name))
  }

  /** How many other members the node has. */
  countOn(node: number, name: string): number {
    return this.#view().countOn(node, this.apartFrom(name))
  }

  /** Whether the volume stays on its drained node only until the other members are up. */
  isWaiting(volume: Volume): boolean {
    if (this.groupOf(volume.name) === undefined || volume.isParked) return false
    const { step } = this.#plan(volume)
    return step === 'park' || (step === 'leave' && volume.failure === undefined)
  }

  async lead(found: Volume): Promise<void> {
    const { cluster, groups, hasCommands, log } = this.#deps
    const { id, name, home } = found
    const view = this.#view()
    const { step: likely } = this.#plan(found)
    if (likely === undefined && !found.isEmptied) return
    if (likely === 'unpark') return view.change(found, { do: 'unpark' })
    const nowMs = cluster.clock.monotonicMs()
    const attempts = this.#attempts.get(id) ?? {
      checkedMs: -Infinity,
      triedMs: -Infinity,
      count: 0,
    }
    if (nowMs - attempts.checkedMs < checkEveryMs) return
    this.#attempts.set(id, Object.assign(attempts, { checkedMs: nowMs }))
    if (await this.#isRefilled(found)) return view.change(found, { do: 'refilled' })
    if (likely === undefined) return
    const fitting = await this.#users.fittingNodes(name)
    if (this.#plan(found, fitting).step === undefined) return
    await groups.decide(this.#users.members.of(name), async members => {
      const { step, to = 0 } = this.#plan(found, fitting)
      if (step === undefined || step === 'unpark') return
      const isAllowed =
        step === 'spread'
          ? maySpread(members, name) && !(await hasCommands(home, appOfVolume(name)))
          : awaitedByDrain(members, one => one.volume === name).length === 0
      if (!isAllowed) return
      await view.change(found, step === 'park' ? { do: 'park' } : { do: 'move', to })
      Object.assign(attempts, { triedMs: nowMs, count: attempts.count + 1 })
      log.info({ volume: name, step, from: home }, 'placing a member of a replica group')
    })
  }

  async #isRefilled({ name, phase, isEmptied }: Volume): Promise<boolean> {
    if (!isEmptied || phase !== 'open') return false
    const members = await this.#deps.groups.read(this.#users.members.of(name))
    return members.some(one => one.volume === name && one.condition === 'up' && one.hasProcess)
  }

  /** For a forced drain: moves or stops the node's members, whatever state the others are in. */
  async forceDrain(node: number): Promise<void> {
    await this.#deps.cluster.readBarrier.linearize()
    await this.#changeAll(node, async volume => {
      const { step, to = 0 } = this.#plan(volume, await this.#users.fittingNodes(volume.name))
      if (step === 'park') await this.#view().change(volume, { do: 'park' })
      if (step === 'leave') await this.#view().change(volume, { do: 'move', to })
    })
  }

  /** For a node that leaves: moves its members, beside others if no node is free. */
  async moveAllOff(node: number): Promise<void> {
    await this.#changeAll(node, async volume => {
      const to = (await this.nodesFor(volume.name)).find(one => one !== node)
      if (to !== undefined) await this.#view().change(volume, { do: 'move', to })
    })
  }

  async #changeAll(node: number, change: (volume: Volume) => Promise<void>): Promise<void> {
    const view = this.#view()
    const changeOne = async (name: string): Promise<void> => {
      const volume = view.get(name)
      if (volume?.home !== node || volume.phase !== 'open' || !this.groupOf(name)) return
      try {
        await change(volume)
      } catch (error) {
        if (!(error instanceof FndError) || error.code !== 'volume-changed') throw error
        await this.#deps.cluster.readBarrier.linearize()
        await changeOne(name)
      }
    }
    for (const { name } of view.all()) await changeOne(name)
  }

  #plan(
    volume: Volume,
    fitting?: readonly number[],
  ): { step: MemberStep | undefined; to: number | undefined } {
    const { id, name, home, failure } = volume
    const view = this.#view()
    const apartFrom = this.apartFrom(name)
    const { triedMs = -Infinity, count = 0 } = this.#attempts.get(id) ?? {}
    const nodes = view.candidates(fitting, apartFrom).filter(one => one !== home)
    const targetCount = nodes[0] && view.countOn(nodes[0], apartFrom)
    const best = nodes.filter(one => view.countOn(one, apartFrom) === targetCount)
    const step = memberStep(volume, {
      isHomeActive: view.node(home)?.state === 'active',
      besideCount: view.countOn(home, apartFrom),
      targetCount,
      triedAgoMs: this.#deps.cluster.clock.monotonicMs() - triedMs,
    })
    return { step, to: best[failure ? count % best.length : 0] }
  }
}
