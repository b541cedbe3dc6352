/**
 * Maps a route to the spec that its calls run on, built once per version of a function. When the
 * function or its app changes, the instances of the old version are retired in the same turn.
 * Calls are held while the function's code is being fetched, because the code determines how many
 * calls one instance takes.
 */

import { type ErrorCode, FndError } from '../base/errors.ts'
import { systemClock } from '../base/time/clock.ts'
import { resolvesWithin } from '../base/time/wait.ts'
import type { FnMetrics, WaitOutcome } from '../metrics/fn-metrics.ts'
import { routeId } from '../model/objects.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { ActiveCall, CallRequest } from './calls/active-call.ts'
import { type CallOutcome, codeOf } from './calls/call.ts'
import type { FnSpec } from './driver.ts'
import { isolatedKey } from './instances/isolated.ts'
import type { ManagedPool } from './managed-pool.ts'
import type { CallObserver } from './observers.ts'
import type { FnLoad } from './pool/fleet.ts'
import type { Runner } from './runner.ts'

interface Target {
  readonly route: FnRoute
  readonly spec: FnSpec
}

/** What one instance of a function needs and offers, for placing its calls. */
export interface InstanceSize
  extends Pick<FnSpec, 'memoryMb' | 'concurrency' | 'nodeRange' | 'architecture' | 'staticSite'> {
  /** For a service: what an instance counts against the node now, in place of `memoryMb`. */
  readonly needMb?: () => number
  /** The total in the cluster, if the instances are spread over the nodes. */
  readonly spreadCount?: number
}

export interface CodeSource {
  /** Whether this node has everything that `specOf` reads from the route's code. */
  isLocal(route: FnRoute): boolean
  /** Resolves once the code is local. Rejects with `FndError`. */
  fetch(route: FnRoute): Promise<unknown>
  /** Calls that may wait for code, on this node; more are refused as `busy`. */
  readonly heldMax: number
  readonly waitMs: number
}

export interface InvocationDeps {
  readonly runner: Pick<Runner, 'call' | 'refuse'>
  readonly pool: Pick<ManagedPool, 'define' | 'retire' | 'loadOf' | 'needMbOf' | 'prewarm'>
  readonly specOf: (route: FnRoute) => FnSpec
  /** If absent, all code is local. */
  readonly code?: CodeSource
}

export class Invocations {
  readonly #deps: InvocationDeps
  readonly #targets = new Map<string, Target>()
  /** Functions that become targets once their code is local. */
  readonly #waitingForCode = new Map<string, FnRoute>()
  #held = 0

  constructor(deps: InvocationDeps) {
    this.#deps = deps
  }

  /** Calls that wait for code. */
  get held(): number {
    return this.#held
  }

  call(route: FnRoute, request: CallRequest): void {
    const target = this.#targets.get(routeId(route))
    if (target !== undefined && target.route === route) {
      this.#deps.runner.call(target.spec, request)
    } else if (this.#isLocal(route)) this.#deps.runner.call(this.#define(route), request)
    else this.#hold(route, request)
  }

  /** Starts instances for `slots` concurrent calls. False until the code and all are ready. */
  prewarm(route: FnRoute, slots: number): boolean {
    if (!this.#isLocal(route)) {
      this.#waitForCode(route)
      return false
    }
    const { key, staticSite, isStopped } = this.specOf(route)
    return isStopped || staticSite !== undefined || this.#deps.pool.prewarm(key, slots)
  }

  /** The function's load on this node; undefined if it is not defined in the pool. */
  loadOf(route: FnRoute): FnLoad | undefined {
    const target = this.#targets.get(routeId(route))
    return target?.route === route ? this.#deps.pool.loadOf(target.spec.key) : undefined
  }

  isolatedLoadOf(route: FnRoute): FnLoad | undefined {
    const target = this.#targets.get(routeId(route))
    return target && this.#deps.pool.loadOf(isolatedKey(target.spec.key))
  }

  /** Memory and concurrency of one instance; provisional until the code is local. */
  sizeOf(route: FnRoute): InstanceSize {
    const target = this.#targets.get(routeId(route))
    const spec = target?.route === route ? target.spec : this.#deps.specOf(route)
    const { memoryMb, concurrency, nodeRange, staticSite } = spec
    // A stored image may have arrived since the spec was made.
    const { architecture } = spec.layers === undefined ? spec : this.#deps.specOf(route)
    return {
      memoryMb,
      concurrency,
      ...(spec.isService && { needMb: () => this.#deps.pool.needMbOf(spec) }),
      ...(nodeRange !== undefined && { nodeRange }),
      ...(architecture !== undefined && { architecture }),
      ...(spec.isSpread && { spreadCount: spec.instancesMax }),
      ...(staticSite && { staticSite }),
    }
  }

  /** Returns the spec of a route, and defines it in the pool if its code is local. */
  specOf(route: FnRoute): FnSpec {
    const target = this.#targets.get(routeId(route))
    if (target !== undefined && target.route === route) return target.spec
    return this.#isLocal(route) ? this.#define(route) : this.#deps.specOf(route)
  }

  /** A function was added, changed, or removed (`after` undefined). */
  routeChanged(fnId: string, after: FnRoute | undefined): void {
    const isUsed = this.#targets.has(fnId) || this.#waitingForCode.has(fnId)
    if (after === undefined) {
      this.#waitingForCode.delete(fnId)
      this.#forget(fnId)
    } else if (isUsed || this.#isKeptWarm(after)) {
      if (this.#isLocal(after)) this.#define(after)
      else this.#waitForCode(after)
    }
  }

  /** The next call starts one again. Versions with the same content share their instances. */
  stopInstancesOf(id: string): void {
    const key = this.#targets.get(id)?.spec.key
    const users = this.#targets.values().filter(({ spec }) => spec.key === key)
    if (users.toArray().length === 1) this.#forget(id)
  }

  stopAllVersionsOf(fnId: string): void {
    for (const [id, { route }] of this.#targets) if (route.fn.id === fnId) this.#forget(id)
  }

  /** Checks the annotation first: few functions have it, and building many specs is slow. */
  #isKeptWarm(route: FnRoute): boolean {
    const minInstances = route.fn.annotations['fnd.io/min-instances']
    return minInstances !== undefined && this.#deps.specOf(route).instancesMin > 0
  }

  /** The code of these routes was found damaged or was repaired, so their specs have changed. */
  codeChanged(isAffected: (route: FnRoute) => boolean): void {
    for (const [id, { route }] of [...this.#targets])
      if (isAffected(route)) this.routeChanged(id, route)
  }

  /** New code is local: defines the functions that were waiting for it. */
  codeArrived(): void {
    for (const route of this.#waitingForCode.values()) if (this.#isLocal(route)) this.#define(route)
  }

  #isLocal(route: FnRoute): boolean {
    return this.#deps.code?.isLocal(route) ?? true
  }

  #define(route: FnRoute): FnSpec {
    const target = this.#targets.get(routeId(route))
    const spec = this.#deps.specOf(route)
    if (target !== undefined && target.spec.key !== spec.key) {
      this.#deps.pool.retire(target.spec.key)
    }
    this.#waitingForCode.delete(routeId(route))
    this.#targets.set(routeId(route), { route, spec })
    this.#deps.pool.define(spec)
    return spec
  }

  #waitForCode(route: FnRoute): void {
    this.#waitingForCode.set(routeId(route), route)
    this.#forget(routeId(route))
  }

  #forget(fnId: string): void {
    const target = this.#targets.get(fnId)
    if (target === undefined) return
    this.#targets.delete(fnId)
    this.#deps.pool.retire(target.spec.key)
  }

  #hold(route: FnRoute, request: CallRequest): void {
    const { code, runner, specOf } = this.#deps
    this.#waitForCode(route)
    if (code === undefined || this.#held >= code.heldMax) {
      return runner.refuse(specOf(route), request, new FndError('busy'))
    }
    void this.#callAfterFetch(code, route, request)
  }

  async #callAfterFetch(code: CodeSource, route: FnRoute, request: CallRequest): Promise<void> {
    this.#held += 1
    const refusal = await fetchCode(code, route)
    this.#held -= 1
    const { runner, specOf } = this.#deps
    const target = this.#targets.get(routeId(route))
    // The function may have changed meanwhile; the call still runs on its original route.
    const spec = target?.route === route ? target.spec : specOf(route)
    if (refusal !== undefined) runner.refuse(spec, request, refusal)
    else if (request.caller.signal.aborted)
      runner.refuse(spec, request, new FndError('client-gone'))
    else runner.call(spec, request)
  }
}

async function fetchCode(code: CodeSource, route: FnRoute): Promise<FndError | undefined> {
  try {
    if (await resolvesWithin(systemClock, code.fetch(route), code.waitMs)) return undefined
    return new FndError('busy', { detail: 'its code is being fetched from another node' })
  } catch (cause) {
    if (cause instanceof FndError) return cause
    throw cause
  }
}

const waitOutcomes: { readonly [Code in ErrorCode]?: WaitOutcome } = {
  'client-gone': 'canceled',
  'call-moved': 'moved',
  busy: 'busy',
  'quota-reached': 'busy',
}

/** Counts calls into the metrics of their functions. */
export class CallCounter implements CallObserver {
  readonly #metricsOf: (spec: FnSpec) => FnMetrics
  readonly #byFn = new Map<string, FnMetrics>()

  constructor(metricsOf: (spec: FnSpec) => FnMetrics) {
    this.#metricsOf = metricsOf
  }

  /** The function was deleted. Calls that are still running are no longer counted. */
  forget(fnId: string): void {
    this.#byFn.delete(fnId)
  }

  queued(spec: FnSpec): void {
    this.#metricsFor(spec).queued()
  }

  placed(call: ActiveCall): void {
    this.#byFn.get(call.spec.fnId)?.start()
  }

  recalled(call: ActiveCall): void {
    this.#byFn.get(call.spec.fnId)?.requeue()
  }

  refused(call: ActiveCall, code: ErrorCode): void {
    // A moved or queued call goes on waiting, and its whole wait is counted where it runs.
    const isWaiting = code === 'call-moved' || call.request.attempt !== undefined
    const waitMs = isWaiting ? undefined : call.waitMs(call.respondedMs)
    this.#byFn.get(call.spec.fnId)?.leave(waitMs, waitOutcomes[code] ?? 'error')
  }

  released(call: ActiveCall, outcome: CallOutcome): void {
    const { startMs, runMs } = call.phases(0)
    const code = codeOf(outcome)
    const how =
      code === undefined
        ? 'completed'
        : code === 'call-timeout'
          ? 'timeout'
          : outcome === 'client-gone'
            ? 'canceled'
            : 'error'
    this.#byFn.get(call.spec.fnId)?.done(call.waitMs(0), startMs, runMs, how)
  }

  #metricsFor(spec: FnSpec): FnMetrics {
    let metrics = this.#byFn.get(spec.fnId)
    if (metrics === undefined) {
      metrics = this.#metricsOf(spec)
      this.#byFn.set(spec.fnId, metrics)
    }
    return metrics
  }
}
