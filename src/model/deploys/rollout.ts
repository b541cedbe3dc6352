/** A rollout: the time between a change of a function and its new instances taking the calls. */

import { impliedPortsOf } from '../network/private-ports.ts'
import { publishSetting } from '../network/published-ports.ts'
import type { App, Config, Fn } from '../objects.ts'
import { hasNoMemoryLimit } from '../services/memory-limit.ts'
import { needsEmptyVolume, replicaGroupSetting } from '../services/replica-groups.ts'
import { allSettings, functionSettings, isApiField } from '../settings/function-settings.ts'
import { annotationKeyOf } from '../settings/setting.ts'

/** What the function ran with before the change. Its secrets are in rows of their own. */
export interface Previous extends Pick<Fn, 'image' | 'memoryMb' | 'config' | 'annotations'> {
  readonly appConfig: Config
  readonly syslogUrl: string
  /** The identity of the app's Redis password; absent without Redis. */
  readonly redis?: string
  readonly restarts: number
  /** The number of the version. Absent if the rollout began while a node ran an older release. */
  readonly version?: number
}

/** `start`: the node starts an instance although it has none. `replace`: it stops its own first. */
export type RolloutStep = 'start' | 'replace'

export interface RolloutFailure {
  /** 0 if no single node failed. */
  readonly node: number
  /** The reason leaves out the function's output, which may contain secrets. */
  readonly reason: string
  /** The change was not tried, because another member of the group failed on it or is down. */
  readonly isSkipped?: boolean | undefined
}

export interface RolloutWorkers {
  /** The workers that did not run before the change, and therefore need not run after it. */
  readonly excused: readonly string[]
  /** The new instances are ready, and the workers run the new version. */
  readonly areSwitched: boolean
}

export interface Rollout {
  /** Identifies the latest change. A further change restarts the rollout, and keeps `previous`. */
  readonly id: string
  readonly atMs: number
  readonly previous: Previous
  /** By node id. */
  readonly steps: Readonly<Record<number, RolloutStep>>
  readonly workers?: RolloutWorkers
  readonly failure?: RolloutFailure
}

interface Stored {
  readonly app: App
  readonly fn: Fn
  readonly rollout?: Rollout | undefined
}

const restartingKeys = new Set(
  allSettings.filter(one => one.restarts && !isApiField(one)).map(annotationKeyOf),
)

/**
 * Returns the route that calls use: the previous version during a rollout. Settings that replace no
 * instance take effect at once.
 */
export function served<R extends Stored>(route: R): R {
  if (route.rollout === undefined) return route
  const { appConfig, syslogUrl, image, memoryMb, config, annotations } = route.rollout.previous
  // The group gives a service without a volume an empty one, which needs new instances.
  const isGroupKept =
    needsEmptyVolume(annotations) !==
    needsEmptyVolume({
      ...annotations,
      [replicaGroupSetting]: route.fn.annotations[replicaGroupSetting],
    })
  const isKept = (key: string): boolean =>
    restartingKeys.has(key) ||
    (isGroupKept && key === replicaGroupSetting) ||
    // The old instances have the private ports that their own `publish` implied.
    key === publishSetting
  const merged = [
    ...Object.entries(route.fn.annotations).filter(([key]) => !isKept(key)),
    ...Object.entries(annotations).filter(([key]) => isKept(key)),
  ]
  return {
    ...route,
    app: { ...route.app, config: appConfig, syslogUrl },
    fn: { ...route.fn, image, memoryMb, config, annotations: Object.fromEntries(merged) },
  }
}

/** The function as it is stored, which is what its rollout starts. */
export function withoutRollout({ app, fn }: Stored): Stored {
  return { app, fn }
}

/** Whether the rollout has begun to replace the old version. */
export function hasBegun({ steps, workers }: Rollout): boolean {
  return Object.keys(steps).length > 0 || workers?.areSwitched === true
}

const updateOrderKey = annotationKeyOf(functionSettings.service.updateOrder)

export function stopsFirst({ annotations }: Pick<Fn, 'annotations'>): boolean {
  return annotations[updateOrderKey] === '"stop-first"'
}

/**
 * Whether the node has given up the old version during the rollout. With `stop-first`, all nodes do
 * that at the first step, so that no call can start the old version elsewhere.
 */
export function hasReplacedOn({ fn, rollout }: Stored, node: number): boolean {
  if (rollout === undefined) return false
  return stopsFirst(fn) ? Object.keys(rollout.steps).length > 0 : rollout.steps[node] === 'replace'
}

/** Returns the route that workers use. Workers switch to the new version before calls do. */
export function workersRouteOf(route: Stored): Stored {
  return route.rollout?.workers?.areSwitched ? withoutRollout(route) : served(route)
}

/** Two routes with the same identity text can use the same instances, unless secrets differ. */
export function instanceIdentityOf({ app, fn }: Stored): string {
  const settings = [...restartingKeys].map(key => fn.annotations[key])
  if (needsEmptyVolume(fn.annotations)) settings.push('empty volume')
  const implied = impliedPortsOf(fn)
  if (implied !== undefined) settings.push(`published ${implied}`)
  const config = { ...app.config, ...fn.config }
  const variables = Object.keys(config)
    .sort()
    .map(name => [name, config[name]])
  const memory = [fn.memoryMb, hasNoMemoryLimit(app, fn)]
  return JSON.stringify([fn.image, memory, app.syslogUrl, variables, settings])
}
