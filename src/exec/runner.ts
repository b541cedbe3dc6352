/**
 * Runs calls on this node. The pure `pool/` decides which instance takes a call, and when instances
 * start, pause and stop. A driver (`process/` or `docker/`) starts them. The runner joins the two:
 * it reports each event to the pool, and carries out the effects that the pool returns.
 *
 * A call goes through queued → placed → running → done. The call path allocates one `ActiveCall`
 * and one exchange, sets no timer of its own and touches no disk; one sweep (sweeper.ts) enforces
 * all deadlines. A bug fails the call at hand, if there is one, and the pool is then rebuilt
 * (pool-repair.ts).
 */
// biome-ignore-all lint/style/noExcessiveLinesPerFile: the steps of a call share private state

import { assert, FndError } from '../base/errors.ts'
import { reportFault, type Unit } from '../base/faults.ts'
import { systemClock } from '../base/time/clock.ts'
import { withTimeout } from '../base/time/wait.ts'
import type { FnResponse } from '../http/client/exchange.ts'
import { ActiveCall, type CallRequest, instanceHeader } from './calls/active-call.ts'
import { type CallOutcome, codeOf, verdictOf } from './calls/call.ts'
import { type CallEnd, endOf, errorOfFailure } from './calls/call-end.ts'
import { CallList } from './calls/call-list.ts'
import { DeadlineFormatter } from './calls/deadline-header.ts'
import { dropCall } from './calls/drop-call.ts'
import { cutOff, markInterrupted, waitBeforeEviction } from './calls/interruption.ts'
import { Pins, pollTimeoutMs } from './calls/pins.ts'
import { errorOfResponse } from './calls/response-error.ts'
import { Streams } from './calls/streams.ts'
import type { FnSpec, Instance, TcpPorts } from './driver.ts'
import type { VolumeSpec } from './files/volume.ts'
import { InstanceChecks } from './instances/instance-checks.ts'
import { IsolatedSpecs } from './instances/isolated.ts'
import { InstanceLifecycle, type LifecycleOptions, unitOf } from './instances/lifecycle.ts'
import { loadByRoute } from './instances/load-by-route.ts'
import { PoolRepair } from './instances/pool-repair.ts'
import { asServiceError, stoppedError } from './instances/service-error.ts'
import { lastGraceMsMax, shortGraceMs } from './instances/stops.ts'
import { Sweeper } from './instances/sweeper.ts'
import { NodeMemory, type NodeMemoryDeps } from './memory/node-memory.ts'
import { type CallObserver, containedObservers } from './observers.ts'
import { guessOf } from './pool/estimates.ts'
import type { FnLoad } from './pool/fleet.ts'
import type { Holding, Keep } from './pool/holding.ts'
import type { PoolLoad } from './pool/inventory.ts'
import { type Effect, type InstanceId, Pool, type PoolLimits } from './pool/pool.ts'
import type { SiteCalls } from './static/calls.ts'

export interface RunnerOptions extends LifecycleOptions {
  readonly pool: PoolLimits
  /** Absent: only `pool.memoryMbMax` limits memory. */
  readonly hostMemory?: NodeMemoryDeps['host']
  /** Whether the cores were saturated since the previous check. */
  readonly isSaturated: () => boolean
  readonly sites?: SiteCalls
  /** Why the volume of a spec admits no call now. */
  readonly volumeRefusalOf?: (volume: VolumeSpec) => FndError | undefined
  readonly calls: CallObserver
  readonly onEndedForMemory?: NodeMemoryDeps['onEnded']
}

/** Only calls older than this are worth the cost of listening for their caller's disconnect. */
const watchedFromMs = 100

export class Runner {
  readonly memory: NodeMemory
  readonly sweeper: Sweeper
  readonly #options: RunnerOptions
  readonly #pool: Pool<ActiveCall>
  readonly #specs = new Map<string, FnSpec>()
  /** Specs to forget once the pool has forgotten them. Until then it may start their instances. */
  readonly #retired = new Set<string>()
  readonly #lifecycle: InstanceLifecycle
  readonly #pins: Pins
  readonly #isolated = new IsolatedSpecs(this)
  /** Calls that wait for a slot or hold one. */
  readonly #calls = new CallList()
  readonly #deadlines = new DeadlineFormatter()
  readonly #streams: Streams
  readonly #repair: PoolRepair
  #isDraining = false
  #isApplyScheduled = false
  #onDrained: (() => void) | null = null

  constructor(given: RunnerOptions) {
    const observers = containedObservers(given.calls, given.instances)
    const options = { ...given, ...observers }
    this.#options = options
    const pool = new Pool<ActiveCall>(options.pool)
    this.#pool = pool
    const lifecycle = new InstanceLifecycle(options, pool, this)
    this.#lifecycle = lifecycle
    const changePool = <T>(change: (nowMs: number) => T) =>
      this.changePool(() => change(this.#now()))
    this.memory = new NodeMemory({
      pool,
      changePool,
      host: options.hostMemory,
      totalMbMax: options.pool.memoryMbMax,
      specs: this.#specs,
      instances: () => lifecycle.running.values(),
      interrupt: (id, reason) => this.interrupt(call => call.running?.id === id, reason),
      hurryStops: () => lifecycle.stops.hurryForMemory(),
      nowMs: () => this.#now(),
      wake: () => this.sweeper.wake(),
      onEnded: options.onEndedForMemory,
    })
    this.#streams = new Streams(
      pool,
      one => this.#isDraining || (this.#retired.has(one.spec.key) && !this.#pins.isHeld(one)),
    )
    const { running } = lifecycle
    const calls = () => this.#calls.copy()
    const placeAgain = (call: ActiveCall) => this.#guard(call, () => this.#placeAgain(call))
    this.#pins = new Pins({
      pool,
      limits: options.pool,
      isRunning: ({ id }) => running.has(id),
      isRetired: ({ spec }) => this.#retired.has(spec.key),
      place: placeAgain,
      refuse: (call, code) => this.#guard(call, () => this.#refuse(call, new FndError(code))),
    })
    const parts = { pool, calls, placeAgain, pins: this.#pins, memory: this.memory }
    const specs = { specs: this.#specs, retired: this.#retired }
    const { isSaturated } = options
    this.#repair = new PoolRepair({ ...parts, ...specs, lifecycle })
    this.sweeper = new Sweeper({
      ...parts,
      ...specs,
      repair: this.#repair,
      isolated: this.#isolated,
      checks: new InstanceChecks({ ...parts, running, observers, changePool, isSaturated }),
      checkCall: (call, nowMs) => this.#guard(call, () => this.#check(call, nowMs)),
      operate: change => this.#operate(change),
      isDraining: () => this.#isDraining,
      nowMs: () => this.#now(),
    })
  }

  stats(): ReturnType<Pool<ActiveCall>['stats']> {
    return this.#pool.stats()
  }

  strain(): ReturnType<Pool<ActiveCall>['strain']> {
    return this.#pool.strain(this.#now())
  }

  /** Starts instances for calls that are expected soon. Poll it until it returns true. */
  prewarm(key: string, slots: number): boolean {
    return this.changePool(() => this.#pool.prewarm(key, slots, this.#now())) === true
  }

  keep(key: string, keep: Keep): void {
    if (this.#pool.isKeeping(key, keep)) return
    this.changePool(() => this.#pool.keep(key, keep, this.#now()), this.#specs.get(key))
  }

  holdingOf(key: string): Holding {
    return this.#pool.holdingOf(key)
  }

  loadOf(key: string): FnLoad | undefined {
    return this.#pool.loadOf(key, this.#now())
  }

  get memoryMbFree(): number {
    return this.#pool.memoryMbFree
  }

  get quotas(): Pool<ActiveCall>['quotas'] {
    return this.#pool.quotas
  }

  /**
   * The size of another instance, for placement. The result is at least what a node that has never
   * run the service assumes, so that the nodes agree on which of them has room.
   */
  needMbOf({ key, isService, memoryMb }: FnSpec): number {
    return isService ? Math.max(this.#pool.needMbOf(key) ?? 0, guessOf(memoryMb)) : memoryMb
  }

  get limits(): PoolLimits {
    return this.#options.pool
  }

  /** The pool's load, keyed by function id. */
  load(): PoolLoad {
    return loadByRoute(this.#pool.load(this.#now()), this.#specs)
  }

  knownSpecs(): FnSpec[] {
    return [...this.#specs.values()]
  }

  /** The spec of each instance that is starting, running or stopping. */
  runningSpecs(): FnSpec[] {
    return Array.from(this.#lifecycle.running.values(), ({ spec }) => spec)
  }

  instancesOf(key: string): ReturnType<InstanceLifecycle['instancesOf']> {
    return this.#lifecycle.instancesOf(key)
  }

  /** Restarts the idle timeout of the instance with this name, if there is one. */
  touch(instanceId: string): void {
    const running = this.#lifecycle.running.values().find(({ name }) => name === instanceId)
    if (running) this.#operate(() => this.#pool.touch(running.id, this.#now()), running.spec)
  }

  /** The instance that the next call would get without waiting. */
  nextInstanceOf(key: string): Instance | undefined {
    const id = this.#pool.nextInstanceOf(key)
    return id === undefined ? undefined : (this.#lifecycle.running.get(id)?.instance ?? undefined)
  }

  /** The private ports of a ready instance of the spec, if there is one. */
  tcpPortsOf(key: string): TcpPorts | undefined {
    return this.allTcpPortsOf(key)[0]
  }

  allTcpPortsOf(key: string): TcpPorts[] {
    const found: TcpPorts[] = []
    for (const { spec, instance, isStopping } of this.#lifecycle.running.values()) {
      if (spec.key !== key || isStopping) continue
      if (instance?.tcp?.stopping.aborted === false) found.push(instance.tcp)
    }
    return found
  }

  /** Registers a spec and starts its `instancesMin`, or applies new limits to a known key. */
  define(spec: FnSpec): void {
    const isKnown = this.#pool.has(spec.key) && this.#specs.get(spec.key) === spec
    // A retiring spec that is wanted again, because a change was undone, is kept.
    if (isKnown && !this.#retired.has(spec.key)) return
    this.#retired.delete(spec.key)
    this.#specs.set(spec.key, spec)
    const needMb = spec.isService ? this.memory.needMbOf(spec, 'web') : undefined
    this.changePool(() => this.#pool.define(spec, this.#now(), needMb), spec)
  }

  /** The function changed or was deleted: its instances stop as they become idle. */
  retire(key: string): void {
    if (!this.#specs.has(key)) return
    this.#retired.add(key)
    this.changePool(() => this.#pool.retire(key, this.#now()), this.#specs.get(key))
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
      this.#applyEffectsSoon()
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
    const isStale = !this.#pool.has(spec.key)
    if (isStale) this.define(spec)
    const placement = this.#pool.acquire(spec.key, call, nowMs, call.request)
    if (isStale) this.retire(spec.key)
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
    return code === 'volume-busy' && this.unansweredRequestOf(spec.key) !== undefined
  }

  unansweredRequestOf(key: string): string | undefined {
    return this.#lifecycle.unansweredRequestOf(key)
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

  /** Withdraws a waiting call. False if it already has a slot or has finished. */
  withdraw(call: ActiveCall): boolean {
    // If no other node takes the call, its caller gets this error.
    const detail = call.request.attempt ? undefined : this.#pool.quotaShortageOf(call.spec.key)
    if (call.wasRecalled) return false
    return this.#cancel(
      call,
      () => new FndError(detail ? 'quota-reached' : 'call-moved', { detail }),
    )
  }

  /** Fails a call if it still waits in the pool, and returns whether it did. */
  #cancel(call: ActiveCall, errorOf: () => FndError): boolean {
    const isCancelled = this.#guard(call, () => {
      if (!this.#pool.cancel(call, this.#now())) return false
      this.#refuse(call, errorOf())
      this.#applyEffectsSoon()
      return true
    })
    return isCancelled ?? true
  }

  /** Resolves when the code of a failed call has stopped, which may take its instance's exit. */
  endOf(call: ActiveCall): Promise<CallEnd> {
    const replace = (id: InstanceId) =>
      this.#pool.replace(id, this.#now() >= call.deadlineMs, this.#now())
    return endOf(call, this.#options.instances, id => this.changePool(() => replace(id)) === true)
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
      return this.#applyEffectsSoon()
    }
    const hasNoHttp = running.instance?.tcp?.refusesCalls
    if (hasNoHttp || (!call.wasRecalled && call.request.tryStart?.(call) === false)) {
      this.#pool.release(id, 0, 'keep', nowMs)
      this.#refuse(call, new FndError(hasNoHttp ? 'private-port-only' : 'call-moved'))
      return this.#applyEffectsSoon()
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
    if (call.isAbandoned) call.exchange.abort('aborted')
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
    this.#options.calls.released(call, outcome)
    // The instance of a session takes several calls at a time, whatever its setting says.
    const concurrency = call.request.pin?.kind === 'session' ? Infinity : call.spec.concurrency
    let verdict = verdictOf(outcome, concurrency, call.respondedMs > 0)
    if (verdict === 'unfit' && running.instance?.recheck !== undefined) {
      running.instance.recheck(call.spec.timeoutMs)
      verdict = 'keep'
    }
    // An instance that got calls early is judged by its start check, and not by those calls.
    if (running.instance === null) verdict = 'keep'
    if (verdict === 'unfit') running.isUnfit = true
    if (outcome === 'timed-out') running.hasBlockedSeveral ||= this.#pool.blocksSeveral(running.id)
    // The lifetime of a stream must not distort the estimate of run time.
    const runMs = call.isStream ? 0 : call.phases(nowMs).runMs
    if (call.isStream) this.#pool.countStream(running.id, -1)
    this.#pins.releasing(call, running, nowMs)
    this.#pool.release(running.id, runMs, verdict, nowMs)
    const code = codeOf(outcome)
    if (code === 'function-died') running.brokenCalls += 1
    if (call.respondedMs === 0 && code !== undefined) {
      void errorOfFailure(call, code).then(error =>
        this.#guard(call, () => this.#fail(call, error)),
      )
    }
    this.#applyEffectsSoon()
    if (this.#isDraining) this.#checkDrained()
  }

  /**
   * Defers effects to the end of this turn of the event loop, so that calls that get freed slots
   * are sent together: an instance that is woken separately for each takes 50% longer.
   */
  #applyEffectsSoon(): void {
    if (this.#isApplyScheduled || !this.#pool.hasEffects) return
    this.#isApplyScheduled = true
    setImmediate(() => {
      this.#isApplyScheduled = false
      this.#applyEffects()
    })
  }

  #applyEffects(): void {
    try {
      for (const effect of this.#pool.takeEffects()) {
        this.sweeper.wake()
        if ('call' in effect) this.#guard(effect.call, () => this.#applyToCall(effect))
        else this.#lifecycle.apply(effect, this.#specs.get(effect.key))
      }
    } catch (cause) {
      this.repairAfter(cause, unitOf('placing instances', undefined))
    }
  }

  #applyToCall(effect: Extract<Effect<ActiveCall>, { call: ActiveCall }>): void {
    if (effect.do === 'assign') return this.#assign(effect.call, effect.instance, this.#now())
    const { code, call } = effect
    const detail =
      effect.detail ?? (code === 'busy' ? this.#lifecycle.describeFetch(call.spec) : undefined)
    const error = new FndError(code, { detail })
    this.#refuse(call, call.spec.isService ? asServiceError(error) : error)
  }

  /** Runs an operation of the pool, and then its effects. Undefined after a bug. */
  changePool<T>(change: () => T, spec?: FnSpec): T | undefined {
    this.sweeper.wake()
    return this.#operate(change, spec)
  }

  #operate<T>(change: () => T, spec?: FnSpec): T | undefined {
    try {
      return change()
    } catch (cause) {
      return void this.repairAfter(cause, unitOf('placing instances', spec))
    } finally {
      this.#applyEffects()
    }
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
    this.changePool(() => this.#pool.drain(this.#now()))
    const { promise: drained, resolve } = Promise.withResolvers<void>()
    this.#onDrained = resolve
    this.#checkDrained()
    await withTimeout(systemClock, drained, timeoutMs)
    this.sweeper[Symbol.dispose]()
    for (const call of this.#calls.copy()) this.#cancel(call, () => new FndError('shutting-down'))
    this.interrupt(() => true, 'its node is stopping')
    const stopped = Promise.all(
      [...this.#lifecycle.running.values()].map(({ id, spec }) =>
        this.#lifecycle.stopInOrder(id, 'draining', this.#specs.get(spec.key)),
      ),
    )
    await withTimeout(systemClock, stopped, Math.max(0, untilMs - this.#now()))
    this.#lifecycle.overdue.abort()
    this.#lifecycle.stops.hurryAll(Math.max(shortGraceMs, Math.min(lastGraceMs, lastGraceMsMax)))
    await stopped
  }

  #checkDrained(): void {
    if (this.#calls.isEmpty) this.#onDrained?.()
  }

  #now(): number {
    return this.#options.clock.monotonicMs()
  }
}
