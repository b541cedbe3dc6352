/**
 * Finds out with which status a web service responds to its check, which is `GET /` or its health
 * path. A change that turns that status into a 5xx has failed.
 */
import * as is from '../base/shape.ts'
import { pollUntil } from '../base/time/wait.ts'
import { inBody, inHead } from '../cluster/link/formats.ts'
import { type GatherResult, joinLists, PeerMethod } from '../cluster/link/peer-method.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { FnSpec, FormerVersion, StartSpec } from '../exec/driver.ts'
import type { ExecParts } from '../exec/parts.ts'
import { startTimeoutMsOf } from '../exec/readiness/web.ts'
import { hasReplacedOn, stopsFirst, withoutRollout } from '../model/deploys/rollout.ts'
import { runsOnce } from '../model/images/service.ts'
import { isStopped } from '../model/services/stopped.ts'
import type { FnRoute } from '../store/state/state.ts'

const isQuestion = is.object({ fnId: is.text, index: is.count })
type Question = is.Infer<typeof isQuestion>

/** `ageMs` is absent for the result of a request just now. Its status is 0 without a response. */
const isObservation = is.object({ status: is.count, ageMs: is.optional(is.count) })
type Observation = is.Infer<typeof isObservation>

const requestMsMax = 3000
const wakePollMs = 50

const checkMethod = new PeerMethod('service.check-status', {
  request: inHead(isQuestion),
  response: inBody(is.array(isObservation)),
  timeoutMs: requestMsMax + 2000,
})

export class CheckStatuses {
  readonly #cluster: ClusterParts
  readonly #exec: () => ExecParts
  readonly #gather: (question: Question) => Promise<GatherResult<readonly Observation[]>>
  /** The last responses on this node, by function id and then by the key of the spec. */
  readonly #last = new Map<string, Map<string, { status: number; atMs: number }>>()

  constructor(cluster: ClusterParts, exec: () => ExecParts) {
    this.#cluster = cluster
    this.#exec = exec
    this.#gather = checkMethod.share(cluster, question => this.#observe(question))
    cluster.store.routes.onChange(({ fnId, after }) => after ?? this.#last.delete(fnId))
  }

  /** Keeps the status of this spec and that of the version which serves. */
  record({ fnId, key, routeId }: FnSpec, status: number): void {
    const route = this.#cluster.store.routes.fnById(fnId)
    if (route === undefined || routeId !== undefined) return
    const servingKey = this.#exec().specs.of(route).key
    const kept = [...(this.#last.get(fnId) ?? [])].filter(([one]) => one === servingKey)
    this.#last.set(fnId, new Map(kept).set(key, { status, atMs: performance.now() }))
  }

  /** Sends the check now. Returns 0 without a response, and undefined if no instance gets one. */
  async send(fnId: string): Promise<number | undefined> {
    return bestOf((await this.#observeAll(fnId)).filter(one => one.ageMs === undefined))
  }

  /** Undefined unless the start is to replace a version with which it can be compared. */
  formerVersionOf(spec: StartSpec, isComparedTrial: boolean): FormerVersion | undefined {
    const { routes } = this.#cluster.store
    const route = routes.fnById(spec.fnId)
    if (route === undefined || !spec.isService || isStopped(route.fn)) return undefined
    if (!isComparedTrial && !this.#isSuccessor(spec, route)) return undefined
    const former = this.#exec().specs.of(route)
    if (!former.isService || (spec.service?.healthPath ?? former.service?.healthPath))
      return undefined
    // A job, such as a migration, runs only once the starts of its step have ended or stalled.
    const mayChange = ({ fn, rollout }: FnRoute): boolean =>
      fn.id !== spec.fnId && (runsOnce(fn) || (rollout !== undefined && !rollout.failure))
    return {
      status: () => this.#statusOfFormer(former),
      awaitsSiblings: () => routes.fnsOfApp(spec.appId).some(mayChange),
    }
  }

  #isSuccessor({ purpose, key }: StartSpec, route: FnRoute): boolean {
    if (purpose !== 'instance' || route.rollout === undefined) return false
    const { specs } = this.#exec()
    return key === specs.of(withoutRollout(route)).key && key !== specs.of(route).key
  }

  /** Prefers a response of now. A version that sleeps or has made way has only an earlier one. */
  async #statusOfFormer(former: FnSpec): Promise<number | undefined> {
    const route = this.#cluster.store.routes.fnById(former.fnId)
    if (route === undefined || this.#exec().specs.of(route).key !== former.key) return undefined
    let all = await this.#observeAll(former.fnId)
    if (all.length === 0 && (await this.#wake(route, former)))
      all = await this.#observeAll(former.fnId)
    const responses = all.filter(one => one.status !== 0)
    const ageOf = ({ ageMs = -1 }: Observation): number => ageMs
    const leastAgeMs = Math.min(...responses.map(ageOf))
    return bestOf(responses.filter(one => ageOf(one) === leastAgeMs))
  }

  /** Starts a version that has slept since the nodes started, if it may run beside the new one. */
  async #wake(route: FnRoute, former: FnSpec): Promise<boolean> {
    const hasMadeWay = hasReplacedOn(route, this.#cluster.nodeId)
    if (former.holdsState || stopsFirst(route.fn) || hasMadeWay) return false
    const { invocations, runner } = this.#exec()
    const hasEnded = (): boolean => {
      invocations.prewarm(route, 1)
      const { ready, hasFailed, starting, roomMb } = runner.pool.holdingOf(former.key)
      return ready > 0 || hasFailed || (starting === 0 && roomMb < former.memoryMb)
    }
    const timeoutMs = startTimeoutMsOf(former)
    await pollUntil(this.#cluster.clock, hasEnded, { pollMs: wakePollMs, timeoutMs })
    return true
  }

  async #observeAll(fnId: string): Promise<Observation[]> {
    return joinLists(await this.#gather({ fnId, index: this.#cluster.readBarrier.appliedIndex }))
  }

  /** Checks an instance of the version that serves, or else reports its last response here. */
  async #observe({ fnId, index }: Question): Promise<Observation[]> {
    const { store, readBarrier } = this.#cluster
    await readBarrier.atLeast(index)
    const route = store.routes.fnById(fnId)
    if (route === undefined) return []
    const { specs, runner } = this.#exec()
    const spec = specs.of(route)
    const running = runner.pool.lifecycle.running
      .values()
      .find(one => one.spec.key === spec.key && !one.isStopping && one.instance?.sendCheck)
    if (running !== undefined) {
      const status = (await running.instance?.sendCheck?.(requestMsMax)) ?? 0
      if (status !== 0) this.record(spec, status)
      // A server that is only slow must not lose the status with which its successor is compared.
      return [{ status }, ...(status === 0 ? this.#recall(spec) : [])]
    }
    return runner.pool.holdingOf(spec.key).hasFailed ? [] : this.#recall(spec)
  }

  #recall({ fnId, key }: FnSpec): Observation[] {
    const last = this.#last.get(fnId)?.get(key)
    return last ? [{ status: last.status, ageMs: Math.floor(performance.now() - last.atMs) }] : []
  }
}

/** The lowest status, because one instance that works shows that the version can work. */
function bestOf(observations: readonly Observation[]): number | undefined {
  const statuses = observations.map(({ status }) => status).filter(status => status !== 0)
  if (statuses.length > 0) return Math.min(...statuses)
  return observations.length > 0 ? 0 : undefined
}
