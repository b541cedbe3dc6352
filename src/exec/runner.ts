/**
 * Runs calls on this node. The pure `pool/` decides which instance takes a call, and the runner
 * sends the call there and reports its end. Specs and instances belong to managed-pool.ts.
 *
 * A call goes through queued → placed → running → done. The call path allocates one `ActiveCall`
 * and one exchange, sets no timer of its own and touches no disk; one sweep (sweeper.ts) enforces
 * all deadlines. A bug fails the call at hand, if there is one, and the pool is then rebuilt
 * (pool-repair.ts).
 */

import { assert, FndError } from '../base/errors.ts'
import { reportFault, type Unit } from '../base/faults.ts'
import { systemClock } from '../base/time/clock.ts'
import { withTimeout } from '../base/time/wait.ts'
import type { FnResponse } from '../http/client/exchange.ts'
import {
  ActiveCall,
  type CallRequest,
  instanceHeader,
  type RunningInstance,
} from './calls/active-call.ts'
import { type CallOutcome, codeOf, verdictOf } from './calls/call.ts'
import { type CallEnd, endOf, errorOfFailure } from './calls/call-end.ts'
import { CallList } from './calls/call-list.ts'
import { DeadlineFormatter } from './calls/deadline-header.ts'
import { dropCall } from './calls/drop-call.ts'
import { cutOff, markInterrupted, reportStop, waitBeforeEviction } from './calls/interruption.ts'
import { Pins, pollTimeoutMs } from './calls/pins.ts'
import { errorOfResponse } from './calls/response-error.ts'
import { Streams } from './calls/streams.ts'
import type { FnSpec } from './driver.ts'
import type { VolumeSpec } from './files/volume.ts'
import { InstanceChecks } from './instances/instance-checks.ts'
import { IsolatedSpecs } from './instances/isolated.ts'
import { type InstanceLifecycle, unitOf } from './instances/lifecycle.ts'
import { PoolRepair } from './instances/pool-repair.ts'
import { asStartErrorOf, stoppedError } from './instances/service-error.ts'
import { Sweeper } from './instances/sweeper.ts'
import { type CallEffect, ManagedPool, type ManagedPoolOptions } from './managed-pool.ts'
import type { NodeMemory } from './memory/node-memory.ts'
import { type CallObserver, containedObservers } from './observers.ts'
import { type InstanceId, Pool } from './pool/pool.ts'
import type { SiteCalls } from './static/calls.ts'

export interface RunnerOptions extends ManagedPoolOptions {
  /** Whether the cores were saturated since the previous check. */
  readonly isSaturated: () => boolean
  readonly sites?: SiteCalls
  /** Why the volume of a spec admits no call now. */
  readonly volumeRefusalOf?: (volume: VolumeSpec) => FndError | undefined
  readonly calls: CallObserver
}

/** Only calls older than this are worth the cost of listening for their caller's disconnect. */
const watchedFromMs = 100

export class Runner {
  readonly pool: ManagedPool
  readonly memory: NodeMemory
  readonly sweeper: Sweeper
  readonly #options: RunnerOptions
  /** The pure pool inside `pool`, in which calls acquire and release their slots directly. */
  readonly #slots: Pool<ActiveCall>
  readonly #lifecycle: InstanceLifecycle
  readonly #pins: Pins
  readonly #isolated: IsolatedSpecs
  /** Calls that wait for a slot or hold one. */
  readonly #calls = new CallList()
  readonly #deadlines = new DeadlineFormatter()
  readonly #streams: Streams
  readonly #repair: PoolRepair
  #isDraining = false
  #onDrained: (() => void) | null = null

  constructor(given: RunnerOptions) {
    const observers = containedObservers(given.calls, given.instances)
    const options = { ...given, ...observers }
    this.#options = options
    const pool = new Pool<ActiveCall>(options.pool)
    this.#slots = pool
    this.pool = new ManagedPool(options, pool, this)
    const { lifecycle, memory, specs, retired } = this.pool
    this.#lifecycle = lifecycle
    this.memory = memory
    this.#isolated = new IsolatedSpecs(this.pool)
    const changePool = <T>(change: (nowMs: number) => T) =>
      this.pool.changePool(() => change(this.#now()))
    this.#streams = new Streams(
      pool,
      one => this.#isDraining || (retired.has(one.spec.key) && !this.#pins.isHeld(one)),
    )
    const { running } = lifecycle
    const calls = () => this.#calls.copy()
    const placeAgain = (call: ActiveCall) => this.#guard(call, () => this.#placeAgain(call))
    this.#pins = new Pins({
      pool,
      limits: options.pool,
      isRunning: ({ id }) => running.has(id),
      isRetired: ({ spec }) => retired.has(spec.key),
      place: placeAgain,
      refuse: (call, code) => this.#guard(call, () => this.#refuse(call, new FndError(code))),
    })
    const parts = { pool, calls, placeAgain, pins: this.#pins, memory }
    const { isSaturated } = options
    this.#repair = new PoolRepair({ ...parts, specs, retired, lifecycle })
    this.sweeper = new Sweeper({
      ...parts,
      specs,
      retired,
      repair: this.#repair,
      isolated: this.#isolated,
      checks: new InstanceChecks({ ...parts, running, observers, changePool, isSaturated }),
      checkCall: (call, nowMs) => this.#guard(call, () => this.#check(call, nowMs)),
      operate: change => this.pool.operate(change),
      isDraining: () => this.#isDraining,
      nowMs: () => this.#now(),
    })
  }

  /**
   * Runs one call of a defined spec. `request` is notified when the response head arrives, perhaps
   * synchronously. Callbacks are used because each promise would cost as much as the pool does.
   */
  call(spec: FnSpec, request: CallRequest): void {
    const call = this.#createCall(
      request.isIsolated && !spec.volume ? this.#isolated.define(spec) : spec,
      request,
    )
    try {
      if (this.#isDraining) return this.#refuse(call, new FndError('shutting-down'))
      if (spec.isStopped) return this.#refuse(call, stoppedError(spec))
      if (spec.staticSite)
        return this.#options.sites?.run(call, spec.staticSite, this.#options.calls)
      this.#place(call, call.arrivedMs)
      this.pool.applyEffectsSoon()
    } catch (cause) {
      this.#drop(call, cause)
    }
  }

  /** Fails a call before it is placed, and counts it like any other. */
  refuse(spec: FnSpec, request: CallRequest, error: FndError): void {
    const call = this.#createCall(spec, request)
    this.#guard(call, () => this.#refuse(call, error))
  }

  #createCall(spec: FnSpec, request: CallRequest): ActiveCall {
    this.#options.calls.queued(spec)
    const id = request.callId ?? this.#options.ids.next()
    return new ActiveCall(this, id, spec, request, this.#now())
  }

  #place(call: ActiveCall, nowMs: number): void {
    this.sweeper.wake()
    const refusal = call.spec.volume && this.#options.volumeRefusalOf?.(call.spec.volume)
    if (refusal && !this.#mayBeAwaited(call, refusal)) return this.#refuse(call, refusal)
    if (call.request.pin !== undefined && this.#pins.place(call, nowMs))
      return this.#calls.add(call)
    const { spec } = call
    // The function may have changed while this call was on its way in.
    const isStale = !this.#slots.has(spec.key)
    if (isStale) this.pool.define(spec)
    const placement = this.#slots.acquire(spec.key, call, nowMs, call.request)
    if (isStale) this.pool.retire(spec.key)
    if (placement === 'busy') return this.#refuse(call, new FndError('busy'))
    if (placement === 'too-large') return this.#refuse(call, new FndError('node-too-small'))
    this.#calls.add(call)
    if (typeof placement === 'number') this.#assign(call, placement, nowMs)
    else if (!call.wasRecalled) call.request.onQueued?.(call)
  }

  /**
   * A rollout holds back the calls of a function with a volume, but the start check of the new
   * instance may be waiting for this very call.
   */
  #mayBeAwaited({ spec }: ActiveCall, { code }: FndError): boolean {
    return code === 'volume-busy' && this.pool.unansweredRequestOf(spec.key) !== undefined
  }

  hasCallWaiting(key: string, sinceMs: number): boolean {
    return this.#calls
      .copy()
      .some(({ spec, slot, arrivedMs }) => spec.key === key && slot === 0 && arrivedMs >= sinceMs)
  }

  #placeAgain(call: ActiveCall): void {
    this.#calls.delete(call)
    call.slot = 0
    this.#place(call, this.#now())
  }

  placeElsewhere(call: ActiveCall, running: RunningInstance): void {
    this.#guard(call, () => {
      running.isUnfit = true
      this.#slots.release(running.id, 0, 'unfit', this.#now())
      this.#options.instances.end(running.name, call.id)
      this.#options.calls.recalled?.(call)
      this.#placeAgain(call)
      this.pool.applyEffectsSoon()
    })
  }

  /** Withdraws a waiting call. False if it already has a slot or has finished. */
  withdraw(call: ActiveCall): boolean {
    // If no other node takes the call, its caller gets this error.
    const detail = call.request.attempt ? undefined : this.#slots.quotaShortageOf(call.spec.key)
    if (call.wasRecalled) return false
    return this.#cancel(
      call,
      () => new FndError(detail ? 'quota-reached' : 'call-moved', { detail }),
    )
  }

  /** Fails a call if it still waits in the pool, and returns whether it did. */
  #cancel(call: ActiveCall, errorOf: () => FndError): boolean {
    const isCancelled = this.#guard(call, () => {
      if (!this.#slots.cancel(call, this.#now())) return false
      this.#refuse(call, errorOf())
      this.pool.applyEffectsSoon()
      return true
    })
    return isCancelled ?? true
  }

  /** Resolves when the code of a failed call has stopped, which may take its instance's exit. */
  endOf(call: ActiveCall): Promise<CallEnd> {
    const replace = (id: InstanceId) =>
      this.#slots.replace(id, this.#now() >= call.deadlineMs, this.#now())
    return endOf(
      call,
      this.#options.instances,
      id => this.pool.changePool(() => replace(id)) === true,
    )
  }

  /** Fails a call that has no slot. */
  #refuse(call: ActiveCall, error: FndError): void {
    this.#calls.delete(call)
    call.respondedMs = this.#now()
    if (error.code === 'init-failed') call.startFailure = error.detail
    this.#options.calls.refused(call, error.code)
    this.#fail(call, error)
    if (this.#isDraining) this.#checkDrained()
  }

  #fail(call: ActiveCall, error: FndError): void {
    call.respondedMs = this.#now()
    call.request.onFailure(call, error)
    call.isAnswered = true
  }

  /** The caller disconnected. */
  #abandon(call: ActiveCall): void {
    call.abandon(this.#now())
    this.#cancel(call, () => new FndError('client-gone'))
  }

  dismissCaller(call: ActiveCall): void {
    if (call.respondedMs === 0)
      this.#guard(call, () => this.#fail(call, new FndError('client-gone')))
  }

  #assign(call: ActiveCall, id: InstanceId, nowMs: number): void {
    call.slot = id
    if (call.request.confirm === undefined || call.wasRecalled) this.#start(call, id, nowMs)
    else this.#startConfirmed(call, id)
  }

  #startConfirmed(call: ActiveCall, id: InstanceId): void {
    call.request.confirm?.(() => this.#guard(call, () => this.#start(call, id, this.#now())))
  }

  /** Sends a call to the instance that has a slot for it. */
  #start(call: ActiveCall, id: InstanceId, nowMs: number): void {
    const running = this.#lifecycle.running.get(id)
    const client = running?.client
    if (running === undefined || client === null || client === undefined || client.isClosed) {
      // The instance exited since the pool decided. Nothing was sent, so the call may go elsewhere.
      this.#placeAgain(call)
      return this.pool.applyEffectsSoon()
    }
    const hasNoHttp = running.instance?.tcp?.refusesCalls
    const isMoved = !hasNoHttp && !call.wasRecalled && call.request.tryStart?.(call) === false
    if (hasNoHttp || isMoved || call.isAbandoned) {
      this.#slots.release(id, 0, 'keep', nowMs)
      const code = isMoved ? 'call-moved' : 'client-gone'
      this.#refuse(call, new FndError(hasNoHttp ? 'private-port-only' : code))
      return this.pool.applyEffectsSoon()
    }
    call.running = running
    call.run(nowMs, running.startedMs, running.readyMs)
    let { timeoutMs = call.spec.timeoutMs, pin } = call.request
    if (pin !== undefined) this.#pins.started(call, running, nowMs)
    if (pin?.kind === 'session') timeoutMs = Math.max(timeoutMs, pollTimeoutMs)
    call.deadlineMs = nowMs + timeoutMs
    this.#options.instances.begin(running.name, call.spec.fnId, call.id)
    this.#options.calls.placed(call)
    const fndHeaders =
      `fn-call-id: ${call.id}\r\n` +
      `fn-deadline: ${this.#deadlines.format(this.#options.clock.nowMs() + timeoutMs)}\r\n`
    call.exchange = call.send(client, fndHeaders)
  }

  /** The response head arrived. Any status but 200 is a failure, and its body is discarded. */
  onResponse(call: ActiveCall, response: FnResponse): void {
    if (call.isDropped) return
    try {
      this.#respond(call, response)
      call.isAnswered = true
    } catch (cause) {
      this.#drop(call, cause)
    }
  }

  #respond(call: ActiveCall, response: FnResponse): void {
    if (response.status !== 200) return this.#fail(call, errorOfResponse(call.spec, response))
    if (call.webSocket === 'open') this.#streams.add(call)
    call.respondedMs = this.#now()
    if (call.request.pin === undefined) return call.request.onResponse(call, response)
    const headers = [...response.headers, instanceHeader, call.running?.name ?? '']
    call.request.onResponse(call, { ...response, headers })
  }

  /** Frees the slot of a call whose exchange has completed or failed. */
  release(call: ActiveCall, outcome: CallOutcome): void {
    if (call.isDropped) return
    try {
      this.#release(call, outcome)
    } catch (cause) {
      this.#drop(call, cause)
    }
  }

  #release(call: ActiveCall, outcome: CallOutcome): void {
    const { running } = call
    assert(running !== null, 'only a placed call has a slot to give back')
    this.#calls.delete(call)
    const nowMs = this.#now()
    call.finish(nowMs)
    call.outcome = outcome
    // A proxy inside the instance goes on sending errors while the server behind it hangs.
    if (outcome === 200 && call.status < 500 && call.webSocket !== 'open') running.servedMs = nowMs
    this.#options.instances.end(running.name, call.id)
    const isUnread = outcome === 200 && call.runsWithoutCaller
    this.#options.calls.released(call, isUnread ? 'client-gone' : outcome)
    // The instance of a session takes several calls at a time, whatever its setting says.
    const concurrency = call.request.pin?.kind === 'session' ? Infinity : call.spec.concurrency
    let verdict = verdictOf(outcome, concurrency, call.respondedMs > 0 && !call.runsWithoutCaller)
    if (outcome === 'client-gone' && !call.leavesInstanceBusy) verdict = 'keep'
    if (verdict === 'unfit' && running.instance?.recheck !== undefined) {
      running.instance.recheck(call.spec.timeoutMs)
      verdict = 'keep'
    }
    // An instance that got calls early is judged by its start check, and not by those calls.
    if (running.instance === null) verdict = 'keep'
    if (verdict === 'unfit') {
      running.isUnfit = true
      reportStop(call, this.#options.instances)
    }
    if (outcome === 'timed-out') running.hasBlockedSeveral ||= this.#slots.blocksSeveral(running.id)
    // The lifetime of a stream must not distort the estimate of run time.
    const runMs = call.isStream ? 0 : call.phases(nowMs).runMs
    if (call.isStream) this.#slots.countStream(running.id, -1)
    this.#pins.releasing(call, running, nowMs)
    this.#slots.release(running.id, runMs, verdict, nowMs)
    const code = codeOf(outcome)
    if (code === 'function-died') running.brokenCalls += 1
    if (call.respondedMs === 0 && code !== undefined) {
      void errorOfFailure(call, code).then(error =>
        this.#guard(call, () => this.#fail(call, error)),
      )
    }
    this.pool.applyEffectsSoon()
    if (this.#isDraining) this.#checkDrained()
  }

  /** Carries out the pool's decision about a call that was waiting. */
  applyToCall(effect: CallEffect): void {
    this.#guard(effect.call, () => this.#applyToCall(effect))
  }

  #applyToCall(effect: CallEffect): void {
    if (effect.do === 'assign') return this.#assign(effect.call, effect.instance, this.#now())
    const { code, call } = effect
    const detail =
      effect.detail ?? (code === 'busy' ? this.#lifecycle.describeFetch(call.spec) : undefined)
    const error = new FndError(code, { detail })
    this.#refuse(call, asStartErrorOf(call.spec, error))
  }

  /** Runs a step of one call. Undefined after a bug. */
  #guard<T>(call: ActiveCall, step: () => T): T | undefined {
    try {
      return call.isDropped ? undefined : step()
    } catch (cause) {
      return void this.#drop(call, cause)
    }
  }

  #drop(call: ActiveCall, cause: unknown): void {
    const error = this.repairAfter(cause, unitOf('call', call.spec))
    dropCall(call, error, { ...this.#options, list: this.#calls })
    if (this.#isDraining) this.#checkDrained()
  }

  repairAfter(cause: unknown, unit: Unit): FndError {
    this.#repair.request()
    this.sweeper.wake()
    return reportFault(cause, unit)
  }

  #check(call: ActiveCall, nowMs: number): void {
    assert(call.running === null || call.exchange !== null, 'a finished call frees its slot')
    this.#streams.check(call, nowMs)
    if (call.deadlineMs <= nowMs) call.timeOut(nowMs)
    if (!call.isWatched && nowMs - call.arrivedMs >= watchedFromMs) this.#watchCaller(call)
  }

  /** The calls that wait for a slot or hold one. */
  calls(): readonly ActiveCall[] {
    return this.#calls.copy()
  }

  /** Ends the streams that are open now, so that their clients connect to another node. */
  endStreams(): void {
    for (const call of this.#calls.copy()) call.limitDuration()
  }

  /** Must be called before the instances of running calls stop, so that the calls learn why. */
  interrupt(isAffected: (call: ActiveCall) => boolean, reason: string): void {
    markInterrupted(this.#calls.copy().filter(isAffected), reason, this.#options.instances)
  }

  /** Stops the instances of some specs for a volume, once their calls have finished. */
  async evict(isEvicted: (spec: FnSpec) => boolean, reason: string): Promise<void> {
    const isOwn = ({ spec }: { spec: FnSpec }) => isEvicted(spec)
    const calls = () => this.#calls.copy().filter(isOwn)
    for (const call of calls()) this.#cancel(call, () => new FndError('volume-busy'))
    await waitBeforeEviction(calls)
    this.interrupt(isOwn, reason)
    for (const call of calls()) this.#guard(call, () => cutOff(call))
    const own = [...this.#lifecycle.running.values()].filter(isOwn)
    await Promise.all(own.map(({ id }) => this.#lifecycle.stop(id, 'draining')))
  }

  /** Only older calls are watched; short ones finish before a disconnect would matter. */
  #watchCaller(call: ActiveCall): void {
    call.isWatched = true
    const { signal } = call.request.caller
    if (signal.aborted) return this.#abandon(call)
    const abandon = () => this.#guard(call, () => this.#abandon(call))
    signal.addEventListener('abort', abandon, { once: true })
  }

  /**
   * Refuses new calls, waits at most `timeoutMs` for current ones and for background work, and
   * stops the instances. Resolves when only those are left that stay running through an upgrade.
   */
  async drain(timeoutMs: number, lastGraceMs = timeoutMs): Promise<void> {
    const untilMs = this.#now() + timeoutMs
    this.#isDraining = true
    this.pool.changePool(() => this.#slots.drain(this.#now()))
    const { promise: drained, resolve } = Promise.withResolvers<void>()
    this.#onDrained = resolve
    this.#checkDrained()
    await withTimeout(systemClock, drained, timeoutMs)
    this.sweeper[Symbol.dispose]()
    for (const call of this.#calls.copy()) this.#cancel(call, () => new FndError('shutting-down'))
    this.interrupt(() => true, 'its node is stopping')
    await this.pool.stopAll(untilMs, lastGraceMs)
  }

  #checkDrained(): void {
    if (this.#calls.isEmpty) this.#onDrained?.()
  }

  #now(): number {
    return this.#options.clock.monotonicMs()
  }
}
