/** The functions that calls belong to, including deleted ones: their names, limits and backlogs. */
import {
  deliveryPolicy,
  orphanPolicy,
  type Policy,
  pausedSetting,
  policyOf,
} from '../model/queue/retry-policy.ts'
import { isStopped } from '../model/services/stopped.ts'
import { isOfferedAsTask } from '../model/settings/settings.ts'
import type { QueueReads } from '../store/queue/reads.ts'
import type { FnRoute, Reads, Routes } from '../store/state/state.ts'
import type { LaneLimits } from './dispatch.ts'
import { fnIdOf, isDelivery } from './envelope.ts'
import { StartRate } from './pacing/start-rate.ts'

export interface QueueFunctionsDeps {
  readonly queue: Pick<QueueReads, 'function' | 'functions'>
  readonly routes: Pick<Routes, 'fnById' | 'appByName'> & { all(): Iterable<FnRoute> }
  readonly state: Pick<Reads, 'fns' | 'deletedFn'>
}

export interface FnBacklog {
  readonly fnId: string
  /** Undefined if a deleted function's name is not known. */
  readonly name: string | undefined
  readonly isDeleted: boolean
  readonly isPaused: boolean
  /** Without deliveries to URLs, which need no function. */
  readonly unfinished: number
  readonly failed: number
}

/** Grants reach a node unevenly, and those that the leader spaced correctly must pass. */
const earlyMsMax = 250

export class QueueFunctions {
  readonly #deps: QueueFunctionsDeps
  readonly #rate = new StartRate()

  constructor(deps: QueueFunctionsDeps) {
    this.#deps = deps
  }

  /** As `app/name`. */
  nameOf(fnId: string): string | undefined {
    const route = this.#deps.routes.fnById(fnId)
    if (route !== undefined) return `${route.app.name}/${route.fn.name}`
    const deleted = this.#deps.state.deletedFn(fnId)
    return deleted && `${deleted.appName}/${deleted.name}`
  }

  /** Returns the id of the function that `fnId` refers to as `name` or `app/name`. */
  resolve(fnId: string, path: string): string | undefined {
    const { routes, state } = this.#deps
    const [name = '', appName] = path.split('/').reverse()
    const app = appName === undefined ? routes.fnById(fnId)?.app : routes.appByName(appName)
    return app && state.fns({ appId: app.id, name }, { after: '', limit: 1 })[0]?.id
  }

  /** Where a lane's calls can run again: there, or in the function that has its name now. */
  successorOf(lane: string): string | undefined {
    if (!this.#isDeleted(lane)) return lane
    const name = this.nameOf(lane)
    return name && this.resolve(lane, name)
  }

  policyOf(lane: string): Policy {
    const { routes, state } = this.#deps
    if (isDelivery(lane)) return deliveryPolicy
    const route = routes.fnById(lane)
    if (route !== undefined) return policyOf(route.fn.annotations)
    return orphanPolicy(state.deletedFn(lane)?.annotations ?? {})
  }

  limitsOf(lane: string): LaneLimits {
    const policy = this.policyOf(lane)
    const fn = this.#deps.routes.fnById(lane)?.fn
    if (isStopped(fn)) return { ...policy, isPaused: true }
    if (fn !== undefined && isOfferedAsTask(fn.annotations)) return { ...policy, isOffered: true }
    return this.#isDeleted(lane) ? { ...policy, isDeleted: true } : policy
  }

  /**
   * Whether an attempt may start on this node now. The leader applies the same limits to grants,
   * but those may wait for an instance: beyond a pause, or to start all at once.
   */
  mayStart(lane: string, nowMs: number): boolean {
    const { isPaused, startIntervalMs } = this.limitsOf(lane)
    if (isPaused) return false
    if (startIntervalMs === undefined) return true
    return this.#rate.tryStart(lane, startIntervalMs, nowMs, earlyMsMax)
  }

  forget(fnId: string): void {
    this.#rate.forget(fnId)
  }

  /** The functions that have calls in the queue. */
  /** Lists the functions that have stored calls, or are paused. */
  backlogs(): FnBacklog[] {
    const fnIds = new Set(this.#deps.queue.functions().map(lane => fnIdOf(lane.fnId)))
    for (const { fn } of this.#deps.routes.all())
      if (fn.annotations[pausedSetting] === 'true') fnIds.add(fn.id)
    return Array.from(fnIds, fnId => {
      const { waiting: unfinished, failed } = this.#deps.queue.function(fnId)
      const { isPaused } = this.policyOf(fnId)
      const isDeleted = this.#isDeleted(fnId)
      return { fnId, name: this.nameOf(fnId), isDeleted, isPaused, unfinished, failed }
    })
  }

  #isDeleted(lane: string): boolean {
    return !isDelivery(lane) && this.#deps.routes.fnById(lane) === undefined
  }
}
