/**
 * Starts a service that has just been deployed, and tells the deploy how that start ended. A
 * service that holds state has no trial start, so this is where its deploy learns what a trial
 * would show.
 */

import { FndError, isErrorCode } from '../base/errors.ts'
import * as is from '../base/shape.ts'
import { sleep } from '../base/time/wait.ts'
import { inBody, inHead } from '../cluster/link/formats.ts'
import { type GatherResult, PeerMethod } from '../cluster/link/peer-method.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { FnSpec } from '../exec/driver.ts'
import type { Trial } from '../exec/instances/trial.ts'
import type { InstanceEvent } from '../exec/observers.ts'
import type { ExecParts } from '../exec/parts.ts'
import { policyOf } from '../exec/policy.ts'
import { withoutRollout } from '../model/deploys/rollout.ts'
import { hasPrivatePorts } from '../model/network/private-ports.ts'
import type { Fn } from '../model/objects.ts'
import { isFinished } from '../model/services/finished.ts'
import { isStartFailure } from '../model/services/start-failure.ts'
import { refusesVisitors } from '../model/services/visitors.ts'
import { hasVolume } from '../model/volumes/volume-settings.ts'
import { rolloutMsMax } from '../rollout/decide.ts'
import type { FnRoute } from '../store/state/state.ts'

export interface StartQuery {
  readonly fn: Fn
  /** When the deploy began to store its change, by `performance.now()`. */
  readonly sinceMs: number
  /**
   * `start` leaves the result to a rollout that replaces a working version, which the client
   * follows. `rollout` waits in that case too. `repair` is for a service that the deploy has not
   * changed, and starts it only if it has failed and never been ready.
   */
  readonly scope: 'start' | 'rollout' | 'repair'
  readonly signal: AbortSignal
}

export interface StartResult extends Trial {
  /** A database that the instance has written outside its volume. */
  readonly database?: string | undefined
}

const isQuestion = is.object({
  fnId: is.text,
  index: is.count,
  ageMs: is.count,
  isRepair: is.boolean,
})
type Question = is.Infer<typeof isQuestion>

const isReport = is.object({
  ready: is.optional(
    is.object({
      /** Nodes of earlier releases know `servesHttp` under this name, so it stays between nodes. */
      isApp: is.boolean,
      status: is.optional(is.number),
      database: is.optional(is.text),
      portChoice: is.optional(is.object({ port: is.count, others: is.array(is.count) })),
    }),
  ),
  error: is.optional(
    is.object({ code: isErrorCode, detail: is.text, failure: is.optional(isStartFailure) }),
  ),
  /** A start is under way on this node, or is about to begin. */
  isPending: is.optional(is.boolean),
  /** Set during a rollout. One that replaces a failing version ends without a start. */
  previous: is.optional(is.union(is.literal('failing'), is.literal('other'))),
  /** The old version speaks no HTTP, so the rollout does not demand it of the new one's port. */
  mayStayPrivate: is.optional(is.boolean),
})
type Report = is.Infer<typeof isReport>
type ReadyReport = NonNullable<Report['ready']>

const startResultMethod = new PeerMethod('service.start-result', {
  request: inHead(isQuestion),
  response: inBody(isReport),
  // The response may have to wait for the search for a database.
  timeoutMs: 5000,
})

interface Ended {
  readonly key: string
  readonly atMs: number
}

interface LastStarts {
  ready?: Ended & Pick<Trial, 'status' | 'portChoice'>
  failed?: Ended & { readonly error: FndError }
}

const pollMs = 25
/** How long it may take until some node begins the start. */
const idleMsMax = 5000

export class StartResults {
  readonly #cluster: ClusterParts
  readonly #exec: ExecParts
  readonly #gather: (question: Question) => Promise<GatherResult<Report>>
  /** By function id. An error has the service's output, and so stays in this node's memory. */
  readonly #last = new Map<string, LastStarts>()

  constructor(cluster: ClusterParts, exec: ExecParts) {
    this.#cluster = cluster
    this.#exec = exec
    this.#gather = startResultMethod.share(cluster, question => this.#advance(question))
    cluster.store.routes.onChange(({ fnId, after }) => after ?? this.#last.delete(fnId))
  }

  record(event: InstanceEvent): void {
    const { fnId, key } = event.spec
    const isTried = policyOf(event.spec, 'trial').trial !== 'none'
    const route = this.#cluster.store.routes.fnById(fnId)
    if (isTried || route === undefined) return
    // A rollout repeats a start that fnd has cancelled.
    if (event.kind === 'start-failed' && event.isCancelled && route.rollout !== undefined) return
    const last = this.#last.getOrInsert(fnId, {})
    const ended = { key, atMs: performance.now() }
    if (event.kind === 'ready')
      last.ready = { ...ended, status: event.status, portChoice: event.portChoice }
    if (event.kind === 'start-failed' && isFinal(event.error))
      last.failed = { ...ended, error: event.error }
  }

  /** Undefined if no start is to be awaited. Rejects with `FndError` if the start fails. */
  async waitFor({ fn, sinceMs, scope, signal }: StartQuery): Promise<StartResult | undefined> {
    const { store, readBarrier, clock } = this.#cluster
    const fnId = fn.id
    const isRepair = scope === 'repair'
    const index = readBarrier.appliedIndex
    let awaitsRollout = scope === 'rollout'
    let pendingMs = performance.now()
    while (!signal.aborted && performance.now() - sinceMs < rolloutMsMax) {
      const ageMs = Math.ceil(performance.now() - sinceMs)
      const { responses, missing } = await this.#gather({ fnId, index, ageMs, isRepair })
      const reports = responses.map(({ value }) => value)
      const route = store.routes.fnById(fnId)
      if (route === undefined || isFinished(route.fn)) return undefined
      const isLeftToRollout = reports.every(({ previous }) => previous === 'other')
      awaitsRollout ||= reports.some(one => one.mayStayPrivate)
      if (!awaitsRollout && (isLeftToRollout || route.rollout?.failure)) return undefined
      const ready = reports.find(one => one.ready)?.ready
      if (ready !== undefined) return resultOf(ready)
      const error = reports.find(one => one.error)?.error
      if (error !== undefined) throw new FndError(error.code, error)
      if (route.rollout?.failure) return undefined
      const home = this.#exec.volumes.homeOf(route)
      if (route.rollout !== undefined || reports.some(one => one.isPending))
        pendingMs = performance.now()
      else if (isRepair) return undefined
      else if (hasVolume(route) && !home) await this.#exec.volumes.requireHome(route)
      else if (home !== undefined && missing.includes(home)) return undefined
      else if (performance.now() - pendingMs > idleMsMax) return undefined
      await sleep(clock, pollMs)
    }
    return undefined
  }

  /** Starts the service if that is this node's task, and reports. */
  async #advance({ fnId, index, ageMs, isRepair }: Question): Promise<Report> {
    const { store, readBarrier } = this.#cluster
    const { specs, runner } = this.#exec
    const sinceMs = performance.now() - ageMs
    await readBarrier.atLeast(index)
    const route = store.routes.fnById(fnId)
    const { ready, failed } = this.#last.get(fnId) ?? {}
    if (route === undefined || (isRepair && (ready || !failed))) return {}
    const oldKey = specs.of(route).key
    const old = runner.pool.holdingOf(oldKey)
    const mayStayPrivate =
      runner.pool.tcpPortsOf(oldKey)?.speaksHttp === false &&
      !refusesVisitors(route.fn, store.routes.clusterVersion)
    const isOldFailing = old.ready === 0 && old.hasFailed
    const base: Report = route.rollout
      ? { previous: isOldFailing ? 'failing' : 'other', mayStayPrivate }
      : {}
    const spec = specs.of(withoutRollout(route))
    const holding = runner.pool.holdingOf(spec.key)
    if (ready?.key === spec.key && (holding.ready > 0 || ready.atMs >= sinceMs))
      return {
        ...base,
        ready: {
          ...(await this.#inspect(route, spec)),
          status: ready.status,
          portChoice: ready.portChoice,
        },
      }
    if (failed?.key === spec.key && failed.atMs >= sinceMs) {
      const { code, detail = '', failure } = failed.error
      return { ...base, error: { code, detail, failure } }
    }
    if (route.rollout !== undefined) return base
    const isWaiting = this.#startOnHome(route, spec)
    const { starting, hasFailed, roomMb } = runner.pool.holdingOf(spec.key)
    // After a failure, the pool pauses before the next start.
    return { isPending: isWaiting || starting > 0 || (hasFailed && roomMb >= spec.memoryMb) }
  }

  /**
   * Returns whether the start has to wait for the code or the volume. A service without a volume
   * has a private port, and so starts by itself.
   */
  #startOnHome(route: FnRoute, { volume }: FnSpec): boolean {
    const { specs, volumes, invocations } = this.#exec
    if (volume === undefined || volumes.homeOf(route) !== this.#cluster.nodeId) return false
    if (!specs.isLocal(route)) return true
    const refusal = volumes.refusalOf(volume)
    if (refusal === undefined) invocations.prewarm(route, 1)
    return refusal?.code === 'volume-busy'
  }

  async #inspect({ fn }: FnRoute, { key }: FnSpec): Promise<ReadyReport> {
    const { runner, driver } = this.#exec
    const tcp = runner.pool.tcpPortsOf(key)
    const servesHttp =
      !hasPrivatePorts(fn) || tcp?.speaksHttp === true || tcp?.refusesCalls === false
    return { isApp: servesHttp, database: await driver.records.findDatabase(key) }
  }
}

function resultOf({ isApp, ...rest }: ReadyReport): StartResult {
  return { servesHttp: isApp, ...rest }
}

/** fnd repeats the other starts by itself, once the volume is open or there is memory. */
function isFinal({ code, failure }: FndError): boolean {
  return code !== 'volume-busy' && failure?.cause !== 'node-memory'
}
