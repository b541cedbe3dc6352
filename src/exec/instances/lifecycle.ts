/** Starts, pauses, resumes and stops instances, and reports back to the pool. */

import { assert, FndError } from '../../base/errors.ts'
import { asFndError, contain, reportFault, type Unit } from '../../base/faults.ts'
import type { IdSource } from '../../base/ids/ids.ts'
import type { ExchangeLimits } from '../../http/client/exchange.ts'
import type { ActiveCall, RunningInstance } from '../calls/active-call.ts'
import { exitText, type FnSpec, hasFailed, type Instance, type UnansweredCheck } from '../driver.ts'
import type { NodeMemory, Reservation } from '../memory/node-memory.ts'
import type { InstanceEventBody, InstanceObserver } from '../observers.ts'
import { policyOf } from '../policy.ts'
import type { Effect, InstanceId, Pool } from '../pool/pool.ts'
import type { Starter, StartRequest } from '../start/starter.ts'
import type { StartOrder } from '../start/steps.ts'
import { type CheckOwnerOptions, checkOwnerOf } from './check-owner.ts'
import type { KeptTrials } from './kept-trials.ts'
import { asStartErrorOf, nodeMemoryError } from './service-error.ts'
import { failureGraceMsOf, Stops } from './stops.ts'

export interface LifecycleOptions extends ExchangeLimits, CheckOwnerOptions {
  readonly order?: () => Pick<StartOrder, 'serverAwaitedBy' | 'waitForClients'>
  /** Whether the spec's containers keep running, because fnd stops only for an upgrade. */
  readonly staysRunning?: (spec: FnSpec) => boolean
  /** Waits for the exit of other versions that must not overlap. Rejects with `FndError`. */
  readonly waitForPredecessors?: (spec: FnSpec, signal: AbortSignal) => Promise<void>
  readonly keptTrials?: Pick<KeptTrials, 'take'>
  readonly ids: IdSource
  readonly starter: Starter
  readonly instances: InstanceObserver
}

export interface LifecycleOwner {
  memory(): Pick<NodeMemory, 'follow' | 'roomForStopsMb'>
  /** Runs an operation of the pool, and then its effects. Does not throw. */
  changePool(change: () => void, spec?: FnSpec): void
  /** Whether a call of the spec that has arrived after this time waits for a slot. */
  hasCallWaiting(key: string, sinceMs: number): boolean
  calls(): readonly ActiveCall[]
  /** The spec with this key has the limits that apply now. */
  specOf(key: string): FnSpec | undefined
  /** Reports a bug, and has the pool rebuilt. */
  repairAfter(cause: unknown, unit: Unit): void
}

export function unitOf(operation: string, spec: FnSpec | undefined): Unit {
  return { operation, app: spec?.appName, fn: spec?.fnName }
}

/** A start that is not prepared after this time counts as fetching. */
const fetchingFromMs = 250
/** A check that has been without a response for this long is named in the log. */
const reportedFromMs = 5000

export class InstanceLifecycle {
  readonly running = new Map<InstanceId, RunningInstance>()
  readonly #options: LifecycleOptions
  readonly #pool: Pool<ActiveCall>
  readonly #owner: LifecycleOwner
  readonly #pauses = new Pauses()
  readonly stops = new Stops()
  /** Aborted when a shutdown has no more time for requests. */
  readonly overdue = new AbortController()

  constructor(options: LifecycleOptions, pool: Pool<ActiveCall>, owner: LifecycleOwner) {
    this.#options = options
    this.#pool = pool
    this.#owner = owner
  }

  /** Carries out a decision of the pool. `spec` is the current one of the effect's key. */
  apply(effect: Extract<Effect<ActiveCall>, { key: string }>, spec: FnSpec | undefined): void {
    const { instance: id } = effect
    const done = Promise.try(() => {
      if (effect.do === 'start') return this.start(id, spec)
      return effect.do === 'stop' ? this.stopInOrder(id, effect.why, spec) : this[effect.do](id)
    })
    // The pool counts on a report that will not come now, and must be repaired.
    done.catch(cause => this.#owner.repairAfter(cause, unitOf(`instance ${effect.do}`, spec)))
  }

  async start(id: InstanceId, spec: FnSpec | undefined): Promise<void> {
    assert(spec !== undefined, 'the pool starts only defined specs')
    const kept = this.#options.keptTrials?.take(spec.key)
    const running: RunningInstance = {
      id,
      name: kept?.id ?? this.#options.ids.next(),
      spec,
      instance: null,
      client: null,
      starting: new AbortController(),
      gone: Promise.withResolvers(),
      startedMs: this.#now(),
      readyMs: 0,
      isUnfit: false,
      isStopping: false,
      isPaused: false,
      brokenCalls: 0,
      hasBlockedSeveral: false,
    }
    this.running.set(id, running)
    this.#emit(running, { kind: 'starting' })
    const memory = spec.isService ? this.#owner.memory().follow(id, spec) : undefined
    const started = await this.#startOrTake(running, memory, kept)
    const nowMs = this.#now()
    const isAborted = running.starting.signal.aborted
    if (started instanceof FndError) {
      this.#forget(running)
      running.client?.close()
      memory?.[Symbol.dispose]()
      if (this.#tryFinish(running)) return
      this.#emit(running, { kind: 'start-failed', error: started, isCancelled: isAborted })
      return this.#owner.changePool(() => {
        if (isAborted) this.#pool.gone(id, nowMs)
        else this.#pool.failed(id, started.code, started.detail, nowMs)
      }, spec)
    }
    running.instance = started
    running.readyMs = nowMs
    const { pid, status, portChoice } = started
    this.#emit(running, {
      kind: 'ready',
      pid,
      status,
      portChoice,
      startMs: nowMs - running.startedMs,
    })
    void this.#watch(running, started, memory)
    if (isAborted) void this.stop(id, 'draining')
    else this.#owner.changePool(() => this.#pool.ready(id, nowMs, canPause(started)), spec)
  }

  /**
   * A pull or the start of a database may take minutes, so a start that waits for one stops
   * counting against the limit of parallel starts.
   */
  async #startNew(running: RunningInstance, reservation?: Reservation): Promise<Instance> {
    const { id, spec } = running
    const fetching = (isFetching: boolean) =>
      this.#owner.changePool(() => this.#pool.fetching(id, isFetching, this.#now()), spec)
    let isLong = false
    let isUnready = false
    const timer = setTimeout(() => {
      isLong = true
      fetching(true)
    }, fetchingFromMs)
    try {
      if (spec.isService) await this.#options.waitForPredecessors?.(spec, running.starting.signal)
      const instance = await this.#options.starter.startInstance({
        ...requestOf(running),
        reservation,
        onUnanswered: check => this.#onUnanswered(running, check),
        checkOwner: checkOwnerOf(running, {
          options: this.#options,
          pool: this.#pool,
          owner: this.#owner,
          overdue: this.overdue.signal,
          isRunning: () => this.running.has(id),
          emit: event => this.#emit(running, event),
        }),
        onCompleted() {
          running.hasCompleted = true
        },
        onStarted() {
          isUnready = true
          fetching(true)
        },
        // Not called after a failure, so that the pool starts no other instance before it learns of
        // the failure.
        onPrepared() {
          running.isPrepared = true
          clearTimeout(timer)
          if (isLong) fetching(false)
        },
      })
      if (isUnready) fetching(false)
      return instance
    } finally {
      clearTimeout(timer)
    }
  }

  /**
   * The page that the start check requests may call its own service, which would deadlock with the
   * start. So if no other instance is ready, this one takes calls once a call has arrived during
   * its start. The instance still counts as starting, and fails unless it passes the check.
   */
  #onUnanswered(running: RunningInstance, check: UnansweredCheck | undefined): void {
    const wasReported = running.unanswered?.isReported
    const isReported = check !== undefined && check.ageMs >= reportedFromMs
    running.unanswered = check && { request: check.request, isReported }
    if (check === undefined || running.isStopping) return
    const { id, spec, client } = running
    if (isReported && !wasReported) this.#emit(running, { kind: 'waiting', request: check.request })
    const nowMs = this.#now()
    if (client !== null || this.#pool.holdingOf(spec.key).ready > 0) return
    if (!this.#owner.hasCallWaiting(spec.key, running.startedMs)) return
    const { headBytesMax, bodyBytesMax } = this.#options
    running.client = check.connect({ headBytesMax, bodyBytesMax })
    running.readyMs = nowMs
    this.#owner.changePool(() => this.#pool.admitEarly(id, nowMs), spec)
  }

  /** The request to which a starting instance of the spec has yet to respond. */
  unansweredRequestOf(key: string): string | undefined {
    for (const { spec, unanswered, isStopping } of this.running.values())
      if (spec.key === key && unanswered !== undefined && !isStopping) return unanswered.request
    return undefined
  }

  /** The ready instances of a spec, for display. */
  instancesOf(key: string): { id: string; pid: number; memoryBytes: number | undefined }[] {
    const found = []
    for (const { name, spec, instance } of this.running.values()) {
      if (spec.key !== key || instance === null) continue
      found.push({ id: name, pid: instance.pid, memoryBytes: instance.memoryBytes() })
    }
    return found
  }

  /** Describes the fetch or the server that a timed-out call was waiting for, if there is one. */
  describeFetch(spec: FnSpec): string | undefined {
    const server = this.#options.order?.().serverAwaitedBy(spec)
    if (server !== undefined) return `it starts after ${server}, which is not ready yet`
    return this.#options.starter.describeFetch(spec)
  }

  async #startOrTake(
    running: RunningInstance,
    memory: Reservation | undefined,
    kept: Instance | undefined,
  ): Promise<Instance | FndError> {
    const { spec } = running
    const { headBytesMax, bodyBytesMax, starter } = this.#options
    let instance = kept
    try {
      await this.stops.makeWayFor(spec, this.#owner.memory().roomForStopsMb)
      instance = await (kept
        ? starter.takeOver(requestOf(running), kept)
        : this.#startNew(running, memory))
      memory?.markReady()
      if (memory?.isRevoked) throw nodeMemoryError(exitText(await instance.exited))
      running.client ??= instance.connect({ headBytesMax, bodyBytesMax })
      return instance
    } catch (cause) {
      if (instance !== undefined) await stopAfterFailure(instance, spec)
      const error = asFndError(cause, unitOf('instance start', spec))
      return asStartErrorOf(spec, error)
    }
  }

  /** Waits for an instance to exit, for whatever reason. */
  async #watch(running: RunningInstance, instance: Instance, memory?: Reservation): Promise<void> {
    const { id, spec } = running
    let end = { reason: 'internal error', isFailure: true }
    try {
      const exit = await instance.exited
      end = { reason: exitText(exit), isFailure: hasFailed(exit) }
    } catch (cause) {
      reportFault(cause, unitOf('instance stop', spec))
    }
    contain(unitOf('instance stop', spec), () => running.client?.close())
    this.#forget(running)
    memory?.[Symbol.dispose]()
    if (this.#tryFinish(running)) return
    this.#emit(running, { kind: 'gone', ...end, output: instance.output?.() })
    this.#owner.changePool(() => this.#pool.gone(id, this.#now()), spec)
  }

  #forget({ id, gone }: RunningInstance): void {
    this.running.delete(id)
    this.#pauses.forget(id)
    gone.resolve()
  }

  /** Returns whether an instance that has exited is finished, and so has not failed or crashed. */
  #tryFinish(running: RunningInstance): boolean {
    if (!running.hasCompleted) return false
    let result: string = 'restarts'
    this.#owner.changePool(() => {
      result = this.#pool.completed(running.id, this.#now())
    }, running.spec)
    if (result === 'restarts') return false
    this.#emit(running, { kind: 'finished', isLast: result === 'last' })
    return true
  }

  /**
   * Like `stopInOrder`, but also waits for a database whose start it cancels, because the node
   * kills whatever still runs when it closes. It does not wait for a download.
   */
  async stopForShutdown(running: RunningInstance, spec?: FnSpec): Promise<void> {
    await this.stopInOrder(running.id, 'draining', spec)
    const mayHaveProcess = running.starting.signal.aborted && running.isPrepared
    if (mayHaveProcess && policyOf(running.spec, 'instance').alwaysStopsGracefully)
      await running.gone.promise
  }

  /** Like `stop`, but a server waits for its clients, and a container may survive an upgrade. */
  async stopInOrder(id: InstanceId, why: string, spec?: FnSpec): Promise<void> {
    const running = this.running.get(id)
    if (running === undefined) return
    const { order, staysRunning } = this.#options
    // A database that is starting may be in the middle of a long recovery.
    const isWorthKeeping =
      running.instance !== null || policyOf(running.spec, 'instance').alwaysStopsGracefully
    if (why === 'draining' && isWorthKeeping && staysRunning?.(running.spec)) return
    if (running.instance && running.spec.isService && (why === 'draining' || why === 'idle'))
      await order?.().waitForClients(running.spec)
    const { tcp } = running.instance ?? {}
    if (tcp !== undefined && !running.isUnfit && ['draining', 'idle', 'retired'].includes(why))
      await this.#options.finishRequests?.(running.spec, tcp, this.overdue.signal)
    await this.stop(id, why, spec)
  }

  /** `spec` is the function's current one, if its limits may have changed since the start. */
  async stop(id: InstanceId, why: string, spec?: FnSpec): Promise<void> {
    const running = this.running.get(id)
    if (running === undefined) return
    running.isStopping = true
    this.#emit(running, { kind: 'stopping', why })
    const { instance } = running
    if (instance === null) return running.starting.abort()
    try {
      await this.stops.stop({
        running,
        instance,
        spec: spec ?? running.spec,
        settled: this.#pauses.settled(id),
        onCutOff: cutOff => this.#emit(running, { kind: 'cut-off', cutOff }),
      })
    } catch (cause) {
      reportFault(cause, unitOf('instance stop', running.spec))
      await stopAfterFailure(instance, running.spec)
    }
  }

  async pause(id: InstanceId): Promise<void> {
    const running = this.running.get(id)
    // The instance may have exited since the pool decided; the pool already knows that.
    if (running === undefined || running.instance === null) return
    running.isPaused = true
    const result = await this.#pauses.pause(id, running.instance)
    if (!this.running.has(id)) return
    if (!(result instanceof FndError)) return this.#emit(running, { kind: 'paused' })
    this.#emit(running, { kind: 'pause-failed', error: result })
    running.isPaused = false
    this.#owner.changePool(() => this.#pool.pauseFailed(id, this.#now()), running.spec)
  }

  async resume(id: InstanceId): Promise<void> {
    const running = this.running.get(id)
    if (running === undefined || running.instance === null) return
    const result = await this.#pauses.resume(id, running.instance)
    if (result === 'not-paused' || !this.running.has(id)) return
    if (result === 'done') {
      running.isPaused = false
      this.#emit(running, { kind: 'resumed' })
      this.#owner.changePool(() => this.#pool.resumed(id, this.#now()), running.spec)
    } else {
      this.#emit(running, { kind: 'resume-failed', error: result })
      this.#owner.changePool(() => this.#pool.resumeFailed(id, this.#now()), running.spec)
    }
  }

  #emit(running: RunningInstance, event: InstanceEventBody): void {
    this.#options.instances.event({ instanceId: running.name, spec: running.spec, ...event })
  }

  #now(): number {
    return this.#options.clock.monotonicMs()
  }
}

function requestOf({ spec, name, starting }: RunningInstance): StartRequest {
  return { spec, purpose: 'instance', process: 'web', id: name, signal: starting.signal }
}

async function stopAfterFailure(instance: Instance, spec: FnSpec): Promise<void> {
  try {
    await instance.stop(failureGraceMsOf(spec, 'instance'))
  } catch (cause) {
    reportFault(cause, unitOf('instance stop', spec))
  }
}

/** `not-paused`: the preceding pause failed, which was reported to its caller. */
type PauseResult = 'done' | 'not-paused' | FndError

export function canPause(instance: Instance): boolean {
  return instance.pause !== undefined && instance.resume !== undefined
}

/** Runs the pauses and resumes of each instance one at a time, in the order of the requests. */
class Pauses {
  /** The outcome of each instance's last pause or resume. */
  readonly #last = new Map<InstanceId, Promise<PauseResult>>()

  pause(id: InstanceId, instance: Instance): Promise<PauseResult> {
    const pausing = instance.pause?.()
    assert(pausing !== undefined, 'only instances that support pausing are paused')
    return this.#track(id, resultOf(pausing))
  }

  /** Waits for a pause that is under way. */
  resume(id: InstanceId, instance: Instance): Promise<PauseResult> {
    return this.#track(id, resumeAfter(this.#last.get(id), instance))
  }

  /** Resolves when nothing is under way. */
  async settled(id: InstanceId): Promise<void> {
    await this.#last.get(id)
  }

  forget(id: InstanceId): void {
    this.#last.delete(id)
  }

  #track(id: InstanceId, result: Promise<PauseResult>): Promise<PauseResult> {
    this.#last.set(id, result)
    return result
  }
}

async function resumeAfter(
  pausing: Promise<PauseResult> | undefined,
  instance: Instance,
): Promise<PauseResult> {
  if ((await pausing) instanceof FndError) return 'not-paused'
  const resuming = instance.resume?.()
  assert(resuming !== undefined, 'only instances that can be resumed are paused')
  return resultOf(resuming)
}

async function resultOf(attempt: Promise<void>): Promise<PauseResult> {
  try {
    await attempt
    return 'done'
  } catch (cause) {
    return asFndError(cause, { operation: 'pausing an instance' })
  }
}
