/** Finds out how the members of replica groups are doing, for everything that would stop one. */

import { FndError } from '../../base/errors.ts'
import { Serial } from '../../base/serial.ts'
import { pollUntil } from '../../base/time/wait.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import { hasBegun } from '../../model/deploys/rollout.ts'
import type { Fn } from '../../model/objects.ts'
import { groupOfRoute } from '../../model/services/replica-groups.ts'
import { hasVolume, volumeNameOf } from '../../model/volumes/volume-settings.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { WireService } from '../../wire/services.ts'
import { rolloutMsMax } from '../decide.ts'
import {
  awaitedByDrain,
  awaitedByPause,
  conditionOf,
  isRunning,
  type Member,
  quorumRiskOf,
  withPrimaryLast,
} from './decide.ts'

export interface ReplicaGroupsDeps {
  readonly cluster: ClusterParts
  readonly listServices: (fnIds: readonly string[]) => Promise<readonly WireService[]>
  /** Whether the function's volume is parked, or is on a lost node. */
  readonly isStranded: (route: FnRoute) => boolean
}

/** A member that does not run, by the id of its function. */
export type DownMembers = ReadonlyMap<string, { readonly isGroupUp: boolean }>

const pollMs = 250

export class ReplicaGroups {
  readonly #deps: ReplicaGroupsDeps
  readonly #decisions = new Serial()

  constructor(deps: ReplicaGroupsDeps) {
    this.#deps = deps
  }

  /** All members of the groups to which these functions of one app belong. */
  routesWith(routes: readonly FnRoute[]): FnRoute[] {
    const groups: (string | undefined)[] = routes.flatMap(route => groupOfRoute(route) ?? [])
    if (groups.length === 0) return []
    return this.#deps.cluster.store.routes
      .fnsOfApp(routes[0]?.app.id ?? '')
      .filter(route => groups.includes(groupOfRoute(route)))
      .sort((a, b) => (a.fn.name < b.fn.name ? -1 : 1))
  }

  /** Describes the members that `routesWith` returns. */
  async read(routes: readonly FnRoute[]): Promise<Member[]> {
    for (;;) {
      const before = this.#readRows(routes)
      if (before.length === 0) return []
      const services = await this.#deps.listServices(before.map(({ fnId }) => fnId))
      // The states may be from before a change that has stopped a member since.
      if (!Bun.deepEquals(before, this.#readRows(routes))) continue
      const nowMs = this.#deps.cluster.clock.nowMs()
      return before.map(({ isAbsent, rolloutId: _, ...member }) => {
        const own = services.filter(one => one.fn_id === member.fnId)
        const service = own.find(({ type }) => type === 'web') ?? own[0]
        const ageMs = nowMs - Date.parse(service?.since ?? '')
        const condition = service ? conditionOf(service, ageMs, isAbsent) : 'up'
        const hasProcess = (service?.running ?? 0) > 0
        return { ...member, condition, hasProcess, isPrimary: service?.is_primary }
      })
    }
  }

  /** The leader's decisions follow each other, so that each sees what the last one has stopped. */
  decide<T>(routes: readonly FnRoute[], act: (members: Member[]) => Promise<T>): Promise<T> {
    return this.#decisions.run(async () => {
      await this.#deps.cluster.readBarrier.linearize()
      return act(await this.read(routes))
    })
  }

  /** Resolves when no other member of the groups of the volume's `users` is restarting. */
  async waitForOthers(volume: string, users: readonly FnRoute[]): Promise<void> {
    if (this.routesWith(users).length === 0) return
    const { clock, readBarrier } = this.#deps.cluster
    const isOver = async () => {
      await readBarrier.linearize()
      return awaitedByPause(await this.read(users), volume).length === 0
    }
    await pollUntil(clock, isOver, { pollMs, timeoutMs: rolloutMsMax })
  }

  /** Rejects with `FndError` if the release command of one of `users` would cost a quorum. */
  async checkMayRelease(users: readonly FnRoute[]): Promise<void> {
    const members = await this.read(users)
    for (const own of members.filter(({ fnId }) => users.some(({ fn }) => fn.id === fnId))) {
      const risk = quorumRiskOf(own, members)
      if (risk === undefined) continue
      const detail = `the release command cannot stop ${own.path}, because ${risk}; bring the group up first`
      throw new FndError('volume-refused', { detail })
    }
  }

  /** The members, as `app/name`, that must be up before the node's own members may stop. */
  async awaitedByDrainOf(node: number): Promise<string[]> {
    const groups = await this.#readEach([...this.#deps.cluster.store.routes.all()])
    const awaited = groups.flatMap(members => awaitedByDrain(members, one => one.home === node))
    return awaited.map(({ path }) => path)
  }

  /** A release command stops its member, so the primary's comes after those of the others. */
  async orderReleases(appId: string, fns: readonly Fn[]): Promise<readonly Fn[]> {
    if (fns.length < 2) return fns
    const groups = await this.#readEach(this.#deps.cluster.store.routes.fnsOfApp(appId))
    return groups.reduce(withPrimaryLast<Fn>, fns)
  }

  async findDown(appId: string): Promise<DownMembers> {
    const groups = await this.#readEach(this.#deps.cluster.store.routes.fnsOfApp(appId))
    const entries = groups.flatMap(members =>
      members
        .filter(one => !isRunning(one) || one.condition === 'crashing')
        .map(own => {
          const isGroupUp = members.some(one => one !== own && isRunning(one))
          return [own.fnId, { isGroupUp }] as const
        }),
    )
    return new Map(entries)
  }

  #readEach(routes: readonly FnRoute[]): Promise<Member[][]> {
    const groups = Map.groupBy(routes.filter(groupOfRoute), groupKeyOf)
    return Promise.all(Array.from(groups.values(), members => this.read(members)))
  }

  #readRows(routes: readonly FnRoute[]): StoredMember[] {
    const members = this.routesWith(routes)
    const volumes = members.length === 0 ? [] : this.#deps.cluster.store.state.volumes()
    return members.map(route => {
      const { app, fn } = route
      const rollout = route.rollout?.failure ? undefined : route.rollout
      const volume = hasVolume(route) ? volumeNameOf(route) : undefined
      const { home, phase = 'open' } = volumes.find(({ name }) => name === volume) ?? {}
      const isAbsent = this.#deps.isStranded(route)
      return {
        fnId: fn.id,
        path: `${app.name}/${fn.name}`,
        volume,
        home,
        rollout: rollout && (hasBegun(rollout) ? 'begun' : 'waiting'),
        rolloutId: rollout?.id,
        isMoving: phase !== 'open' && !isAbsent,
        isAbsent,
      }
    })
  }
}

interface StoredMember extends Omit<Member, 'condition' | 'hasProcess' | 'isPrimary'> {
  readonly isAbsent: boolean
  readonly rolloutId: string | undefined
}

export function groupKeyOf(route: FnRoute): string {
  return `${route.app.id}/${groupOfRoute(route)}`
}
