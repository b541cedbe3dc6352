/**
 * Admits attempts to this node's pool, up to the queue's share of the memory. They wait in the
 * pool, so that it starts instances for them, and are withdrawn when a synchronous call waits
 * behind them. Attempts of a function that makes no progress return to the leader, which tries
 * other nodes. Attempts that need an instance to themselves have a lane of their own.
 */

import { FndError } from '../../base/errors.ts'
import { reportFault, unitOfRoute } from '../../base/faults.ts'
import type { FnLoad } from '../../exec/pool/fleet.ts'
import { instancesMaxDefault } from '../../exec/specs/spec.ts'
import type { QueueStrain } from '../../lb/autoscale/usage.ts'
import type { LocalExecutor } from '../../lb/balancer.ts'
import { quotaMbOf } from '../../model/memory-quota.ts'
import { routeId } from '../../model/objects.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { Attempt } from '../attempt.ts'
import { type Isolation, isolationOf } from '../suspicion.ts'
import type { ServiceLimit } from './service-limit.ts'
import { ServiceLimits, type ServiceLimitsDeps } from './service-limits.ts'

export interface AdmissionDeps extends ServiceLimitsDeps {
  readonly local: LocalExecutor
  /** Takes a `routeId`. Undefined if the function or the version was deleted. */
  readonly currentRoute: (id: string) => FnRoute | undefined
  readonly isolatedLoadOf: (route: FnRoute) => FnLoad | undefined
  /** Memory for all instances of this node. */
  readonly memoryMb: number
  readonly isStopping?: () => boolean
}

interface Lane {
  readonly id: string
  readonly isIsolated: boolean
  route: FnRoute
  readonly backlog: Attempt[]
  readonly admitted: Set<Attempt>
  /** The attempt that was admitted last must run alone. */
  isExclusive: boolean
  /** Admitted attempts that have no slot yet. */
  readonly pending: Set<Attempt>
  /** Set for a web service whose limit adapts. */
  limit: ServiceLimit | undefined
  /** `limit` holds the backlog here. */
  isServiceBusy: boolean
  /** When one of its attempts last began, or its instance was starting. */
  progressMs: number
  /** When it last had no attempts waiting, or gave half of them back for other nodes to share. */
  sharedMs: number
  /** Since when it has had attempts in the pool without a break. */
  occupiedFromMs: number
}

/** The rest of the memory stays free for synchronous calls. */
const queueShare = 0.75
/** Past its first instance, a function takes at most this share of what other lanes leave. */
const laneShare = 2 / 3
/** How long a lane goes on admitting attempts while another lane waits for memory. */
const timeSliceMs = 2000
/** A pool that has started no instance for a waiting call by then is not going to. */
const stuckMs = 1500

export class Admission {
  readonly #deps: AdmissionDeps
  readonly #services: ServiceLimits
  readonly #lanes = new Map<string, Lane>()
  readonly #laneOf = new Map<Attempt, Lane>()
  /** The lane that found no memory for one instance. Others yield after `timeSliceMs`. */
  #next: { readonly id: string; readonly neededMb: number; readonly untilMs: number } | undefined
  #isDue = false

  constructor(deps: AdmissionDeps) {
    this.#deps = deps
    this.#services = new ServiceLimits(deps, () => this.#admitSoon())
  }

  get isEmpty(): boolean {
    return this.#lanes.size === 0
  }

  add(attempt: Attempt, route: FnRoute): void {
    if (attempt.suspicion !== undefined) attempt.isolation = this.#isolationOf(attempt, route)
    const { isIsolated } = attempt
    const id = isIsolated ? `${routeId(route)} isolated` : routeId(route)
    const lane: Lane = this.#lanes.get(id) ?? {
      id,
      isIsolated,
      route,
      backlog: [],
      admitted: new Set(),
      isExclusive: false,
      pending: new Set(),
      limit: undefined,
      isServiceBusy: false,
      progressMs: 0,
      sharedMs: performance.now(),
      occupiedFromMs: 0,
    }
    this.#lanes.set(id, lane)
    this.#laneOf.set(attempt, lane)
    lane.route = route
    if (lane.backlog.push(attempt) === 1 && lane.pending.size === 0)
      lane.progressMs = performance.now()
    this.#guard(lane, () => this.#admit(lane))
  }

  #isolationOf({ suspicion }: Attempt, route: FnRoute): Isolation {
    const { local, specOf, memoryMb } = this.#deps
    const spec = specOf(route)
    // The concurrency is provisional until the code is here and the pool knows the function.
    if (spec.concurrency === 1 && local.loadOf(route) !== undefined) return undefined
    const isCapped =
      spec.instancesMax < instancesMaxDefault || Number.isFinite(quotaMbOf(route.app))
    return isolationOf(suspicion, { ...spec, isCapped }, memoryMb * queueShare)
  }

  #loadOf({ route, isIsolated }: Lane): FnLoad | undefined {
    return isIsolated ? this.#deps.isolatedLoadOf(route) : this.#deps.local.loadOf(route)
  }

  onStarted(attempt: Attempt): void {
    const lane = this.#laneOf.get(attempt)
    if (lane === undefined) return
    if (lane.pending.delete(attempt) && attempt.startedMs > 0) {
      lane.progressMs = performance.now()
      lane.limit?.callStarted(lane.progressMs)
    }
    if (lane.backlog.length + lane.pending.size > 0) this.#admitSoon()
  }

  onFinished(attempt: Attempt, status = 0): void {
    const lane = this.#laneOf.get(attempt)
    if (lane?.admitted.delete(attempt) && attempt.startedMs > 0 && !attempt.isAborted) {
      const running = lane.admitted.size + 1
      if (status === 429 || status === 503) lane.limit?.callRefused(running, performance.now())
      else lane.limit?.callEnded(Math.max(0, Date.now() - attempt.startedMs), running)
    }
    this.onStarted(attempt)
    this.#laneOf.delete(attempt)
  }

  tick(): void {
    for (const lane of this.#lanes.values()) this.#guard(lane, () => this.#tickLane(lane))
  }

  /** The pool does not see the attempts that are held here. */
  strain(): QueueStrain {
    let admittedMb = 0
    let memoryWaitMs = 0
    for (const lane of this.#lanes.values()) {
      admittedMb += this.#memoryMbOf(lane, Math.min(lane.admitted.size, this.#slotsMaxOf(lane)))
      const [first] = lane.backlog
      // While attempts wait in the pool, the pool knows the reason.
      if (first === undefined || lane.pending.size > 0 || this.#isAtOwnLimit(lane)) continue
      memoryWaitMs = Math.max(memoryWaitMs, performance.now() - first.readyMs)
    }
    return { memoryWaitMs, neededMb: admittedMb / (queueShare * laneShare) }
  }

  #slotsMaxOf({ route, isIsolated }: Lane): number {
    const { instancesMax, concurrency } = this.#deps.specOf(route)
    return instancesMax * (isIsolated ? 1 : concurrency)
  }

  #isAtOwnLimit(lane: Lane): boolean {
    const isFull = lane.admitted.size >= this.#slotsMaxOf(lane)
    return isFull || lane.isServiceBusy || isBlockedByExclusive(lane) || this.#exceedsQuota(lane)
  }

  /** Whether the app's quota has no room for one more attempt. */
  #exceedsQuota(lane: Lane): boolean {
    const ownMb = this.#memoryMbOf(lane, lane.admitted.size + 1, 'quota')
    return this.#memoryBeside(lane).ofAppMb + ownMb > quotaMbOf(lane.route.app)
  }

  /** A lane that meets a bug hands its attempts back, and the others go on. */
  #guard(lane: Lane, step: () => void): void {
    try {
      step()
    } catch (cause) {
      const error = reportFault(cause, unitOfRoute('queued call', lane.route))
      for (const attempt of lane.backlog.splice(0)) attempt.fail(error)
      if (lane.admitted.size === 0) this.#lanes.delete(lane.id)
    }
  }

  #tickLane(lane: Lane): void {
    this.#admit(lane)
    const load = this.#loadOf(lane)
    // A start is progress: calls that left now would start the function on other nodes too.
    const nowMs = performance.now()
    const count = lane.pending.size + lane.backlog.length
    if (count === 0 || (load?.starting ?? 0) > 0) lane.progressMs = lane.sharedMs = nowMs
    if (nowMs - lane.progressMs > stuckMs) this.#returnToLeader(lane, waitsToRunAlone(lane) ? 1 : 0)
    else if (nowMs - lane.sharedMs > stuckMs) {
      lane.sharedMs = nowMs
      this.#returnToLeader(lane, Math.ceil(count / 2))
    }
    if (lane.backlog.length + lane.admitted.size === 0) this.#lanes.delete(lane.id)
  }

  /** Deferred, because the pool reports free slots in the middle of its own work. */
  #admitSoon(): void {
    if (this.#isDue) return
    this.#isDue = true
    setImmediate(() => {
      this.#isDue = false
      for (const lane of this.#lanes.values()) this.#guard(lane, () => this.#admit(lane))
    })
  }

  #admit(lane: Lane): void {
    const { local, isStopping, currentRoute } = this.#deps
    const route = currentRoute(routeId(lane.route))
    if (isStopping?.() || route === undefined) return this.#returnToLeader(lane, 0)
    // A call with a stale route would bring the former version back into the pool.
    lane.route = route
    const load = this.#loadOf(lane)
    if (load !== undefined && load.waiting > lane.pending.size) return this.#returnToLeader(lane, 0)
    lane.isServiceBusy = false
    while (
      lane.backlog.length > 0 &&
      !isBlockedByExclusive(lane) &&
      this.#hasRoom(lane) &&
      this.#mayAdmit(lane, load)
    ) {
      // Read first: after a throw, `#guard` finds only the attempts that are still in the backlog.
      const { concurrency } = local.sizeOf(lane.route)
      const attempt = lane.backlog.shift() as Attempt
      lane.admitted.add(attempt)
      // A few attempts need not wait for a service's streams, but a backlog must not flood it.
      attempt.needsSlot = lane.admitted.size > concurrency
      lane.isExclusive = mustRunAlone(attempt)
      lane.pending.add(attempt)
      attempt.earlierWaitMs = performance.now() - attempt.readyMs
      try {
        attempt.open(() => local.call(lane.route, attempt))
      } catch (cause) {
        attempt.fail(reportFault(cause, unitOfRoute('queued call', lane.route)))
      }
    }
  }

  #mayAdmit(lane: Lane, load: FnLoad | undefined): boolean {
    const { route, admitted, pending, isIsolated } = lane
    if (isIsolated) return true
    lane.limit = this.#services.of(route)
    const counts = { admitted: admitted.size, pending: pending.size }
    lane.isServiceBusy = !this.#services.mayAdmit(route, counts, load)
    return !lane.isServiceBusy
  }

  /** Returns the attempts that have not begun, except the `kept` oldest. */
  #returnToLeader({ pending, backlog }: Lane, kept: number): void {
    const unadmitted = backlog.splice(Math.max(0, kept - pending.size))
    for (const { waiting } of [...pending].slice(kept))
      if (waiting) this.#deps.local.withdraw(waiting)
    for (const attempt of unadmitted) attempt.fail(new FndError('busy'))
  }

  #hasRoom(lane: Lane): boolean {
    const shareMb = this.#deps.memoryMb * queueShare
    const { size } = lane.admitted
    const nowMs = performance.now()
    const next = this.#next !== undefined && this.#next.untilMs > nowMs ? this.#next : undefined
    if (size > 0 && next !== undefined && nowMs - lane.occupiedFromMs > timeSliceMs) return false
    const neededMb = this.#memoryMbOf(lane, size + 1)
    if (neededMb === this.#memoryMbOf(lane, size)) return true
    const { othersMb } = this.#memoryBeside(lane)
    // Attempts that the quota has no room for would only use up the share of other apps.
    if (size > 0 && this.#exceedsQuota(lane)) return false
    const fits = (mb: number) => othersMb === 0 || othersMb + mb <= shareMb
    if (size > 0) return neededMb <= (shareMb - othersMb) * laneShare
    lane.occupiedFromMs = nowMs
    const { id } = lane
    if (next !== undefined && next.id !== id) return fits(neededMb) && !fits(next.neededMb)
    this.#next = fits(neededMb) ? undefined : { id, neededMb, untilMs: nowMs + timeSliceMs }
    return fits(neededMb)
  }

  /** What the other lanes count against the node, and against the quota of this lane's app. */
  #memoryBeside(lane: Lane): { othersMb: number; ofAppMb: number } {
    let othersMb = 0
    let ofAppMb = 0
    for (const other of this.#lanes.values()) {
      if (other === lane) continue
      const { size } = other.admitted
      othersMb += this.#memoryMbOf(other, size)
      if (other.route.app.id === lane.route.app.id)
        ofAppMb += this.#memoryMbOf(other, size, 'quota')
    }
    return { othersMb, ofAppMb }
  }

  #memoryMbOf(
    { route, isIsolated }: Lane,
    calls: number,
    against: 'node' | 'quota' = 'node',
  ): number {
    const { memoryMb, needMb, concurrency } = this.#deps.local.sizeOf(route)
    const eachMb = against === 'node' && needMb !== undefined ? needMb() : memoryMb
    return Math.ceil(calls / (isIsolated ? 1 : concurrency)) * eachMb
  }
}

function mustRunAlone(attempt: Attempt | undefined): boolean {
  return attempt?.isolation === 'exclusive' && !attempt.isAborted
}

function isBlockedByExclusive({ admitted, isExclusive, backlog }: Lane): boolean {
  return admitted.size > 0 && (isExclusive || mustRunAlone(backlog[0]))
}

/** An attempt that must run alone stays while its lane drains. If it moved on, no lane would. */
function waitsToRunAlone({ admitted, pending, backlog }: Lane): boolean {
  return admitted.size > 0 && pending.size === 0 && mustRunAlone(backlog[0])
}
