/**
 * Applies the pool's decisions: starts and stops instances, and takes each call through
 * queued → placed → running → done. The call path allocates one `ActiveCall` and one exchange,
 * sets no timer and touches no disk; one periodic sweep enforces all deadlines.
 */
import { assert, type ErrorCode, FndError } from '../base/errors.ts'
import { waitAtMost } from '../base/wait.ts'
import type { FnResponse } from '../http/client/exchange.ts'
import { ActiveCall, type CallRequest, instanceHeader } from './active-call.ts'
import { type CallOutcome, codeOf, verdictOf } from './call.ts'
import { type CallEnd, endOf, exitStatusWaitMs } from './call-end.ts'
import { CallList } from './call-list.ts'
import { DeadlineFormatter } from './deadline-header.ts'
import type { FnSpec } from './driver.ts'
import { IsolatedSpecs } from './isolated.ts'
import { Lifecycle, type LifecycleOptions } from './lifecycle.ts'
import type { CallObserver } from './observers.ts'
import { OpenFilesWatch } from './open-files.ts'
import { Pins, pollTimeoutMs } from './pins.ts'
import type { FnLoad } from './pool/fleet.ts'
import type { PoolLoad } from './pool/inventory.ts'
import { type Effect, type InstanceId, Pool, type PoolLimits, sweepMs } from './pool/pool.ts'
import { errorOfResponse } from './response-error.ts'
import { lastGraceMsMax, shortGraceMs } from './stops.ts'

export interface RunnerOptions extends LifecycleOptions {
  readonly pool: PoolLimits
  /** Whether the cores were saturated since the previous check. */
  readonly isSaturated: () => boolean
  readonly calls: CallObserver
}

/** Only calls older than this are worth the cost of listening for their caller's disconnect. */
const watchedFromMs = 100
/** Sweeps between checks for saturation: ten ticks of the kernel's clock, and `settleMs`. */
const coresEvery = 2
/** Sweeps between samples of the CPU time of instances: twenty ticks of the kernel's clock. */
const sharesEvery = 4
/** Sweeps between searches for instances that are out of files. */
const filesEvery = 20

export class Runner {
  readonly #options: RunnerOptions
  readonly #pool: Pool<ActiveCall>
  readonly #specs = new Map<string, FnSpec>()
  /** Specs to forget once the pool has: until then it may still start them for waiting calls. */
  readonly #retired = new Set<string>()
  readonly #lifecycle: Lifecycle
  readonly #pins: Pins
  readonly #isolated = new IsolatedSpecs(this)
  /** Calls that wait for a slot or hold one. */
  readonly #calls = new CallList()
  readonly #deadlines = new DeadlineFormatter()
  readonly #openFiles: OpenFilesWatch
  readonly #sweep: ReturnType<typeof setInterval>
  #isDraining = false
  #isApplyScheduled = false
  #sweeps = 0
  #onDrained: (() => void) | null = null

  constructor(options: RunnerOptions) {
    this.#options = options
    this.#pool = new Pool<ActiveCall>(options.pool)
    this.#lifecycle = new Lifecycle(options, this.#pool, () => this.#applyEffects())
    this.#pins = new Pins({
      pool: this.#pool,
      limits: options.pool,
      isRunning: ({ id }) => this.#lifecycle.running.has(id),
      isRetired: ({ spec }) => this.#retired.has(spec.key),
      place: call => this.#placeAgain(call, this.#now()),
      refuse: (call, code) => this.#refuse(call, new FndError(code)),
    })
    this.#openFiles = new OpenFilesWatch(options.instances)
    this.#sweep = setInterval(() => this.#onSweep(), sweepMs)
  }

  stats(): ReturnType<Pool<ActiveCall>['stats']> {
    return this.#pool.stats()
  }

  strain(): ReturnType<Pool<ActiveCall>['strain']> {
    return this.#pool.strain(this.#now())
  }

  /** Starts instances for calls that are expected soon. Poll it until it returns true. */
  prewarm(key: string, slots: number): boolean {
    const isWarm = this.#pool.prewarm(key, slots, this.#now())
    this.#applyEffects()
    return isWarm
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

  /** Sets memory aside for a process, within the quota of `appId`; undefined if it does not fit. */
  reserve(memoryMb: number, appId?: string): Disposable | undefined {
    const change = (mb: number) => {
      const fits = this.#pool.reserve(mb, this.#now(), appId)
      this.#applyEffects()
      return fits
    }
    return change(memoryMb) ? { [Symbol.dispose]: () => void change(-memoryMb) } : undefined
  }

  get limits(): PoolLimits {
    return this.#options.pool
  }

  /** The pool's load, keyed by function id. */
  load(): PoolLoad {
    const { fns, ...load } = this.#pool.load(this.#now())
    const idOf = (key: string) => this.#specs.get(key)?.routeId ?? this.#specs.get(key)?.fnId ?? key
    const shared = [...fns].filter(([key]) => this.#specs.get(key)?.isIsolated !== true)
    return { ...load, fns: new Map(shared.map(([key, each]) => [idOf(key), each])) }
  }

  knownSpecs(): FnSpec[] {
    return [...this.#specs.values()]
  }

  /** The ready instances of a spec, for display. */
  instancesOf(key: string): { id: string; pid: number; memoryBytes: number | undefined }[] {
    const found = []
    for (const { name, spec, instance } of this.#lifecycle.running.values()) {
      if (spec.key !== key || instance === null) continue
      found.push({ id: name, pid: instance.pid, memoryBytes: instance.memoryBytes() })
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
    this.#pool.define(spec, this.#now())
    this.#applyEffects()
  }

  /** The function changed or was deleted: its instances stop as they become idle. */
  retire(key: string): void {
    if (!this.#specs.has(key)) return
    this.#pool.retire(key, this.#now())
    this.#retired.add(key)
    this.#applyEffects()
  }

  /**
   * Runs one call of a defined spec. `request` is notified when the response head arrives, perhaps
   * synchronously. Callbacks are used because each promise would cost as much as the pool does.
   */
  call(spec: FnSpec, request: CallRequest): void {
    const call = this.#createCall(request.isIsolated ? this.#isolated.define(spec) : spec, request)
    if (this.#isDraining) return this.#refuse(call, new FndError('shutting-down'))
    this.#place(call, call.arrivedMs)
    this.#applyEffectsSoon()
  }

  /** Fails a call before it is placed, and counts it like any other. */
  refuse(spec: FnSpec, request: CallRequest, error: FndError): void {
    this.#refuse(this.#createCall(spec, request), error)
  }

  #createCall(spec: FnSpec, request: CallRequest): ActiveCall {
    this.#options.calls.queued(spec)
    return new ActiveCall(
      this,
      request.callId ?? this.#options.ids.next(),
      spec,
      request,
      this.#now(),
    )
  }

  #place(call: ActiveCall, nowMs: number): void {
    if (call.request.pin !== undefined && this.#pins.place(call, nowMs))
      return this.#calls.add(call)
    const { spec } = call
    // The function may have changed while this call was on its way in.
    const isStale = !this.#pool.has(spec.key)
    if (isStale) this.define(spec)
    const placement = this.#pool.acquire(spec.key, call, nowMs)
    if (isStale) this.retire(spec.key)
    if (placement === 'busy') return this.#refuse(call, new FndError('busy'))
    if (placement === 'too-large') return this.#refuse(call, new FndError('node-too-small'))
    this.#calls.add(call)
    if (typeof placement === 'number') this.#assign(call, placement, nowMs)
    else if (!call.wasRecalled) call.request.onQueued?.(call)
  }

  #placeAgain(call: ActiveCall, nowMs: number): void {
    this.#calls.delete(call)
    this.#place(call, nowMs)
  }

  /** Withdraws a waiting call. False if it already has a slot or has finished. */
  withdraw(call: ActiveCall): boolean {
    // If no other node takes the call, its caller gets this error.
    const detail = call.request.attempt ? undefined : this.#pool.quotaShortageOf(call.spec.key)
    if (call.wasRecalled || !this.#pool.cancel(call, this.#now())) return false
    this.#refuse(call, new FndError(detail ? 'quota-reached' : 'call-moved', { detail }))
    this.#applyEffectsSoon()
    return true
  }

  /** Resolves when the code of a failed call has stopped, which may take its instance's exit. */
  endOf(call: ActiveCall): Promise<CallEnd> {
    return endOf(call, this.#options.instances, id => {
      const isReplaced = this.#pool.replace(id, this.#now() >= call.deadlineMs, this.#now())
      this.#applyEffectsSoon()
      return isReplaced
    })
  }

  /** Fails a call that has no slot. */
  #refuse(call: ActiveCall, error: FndError): void {
    this.#calls.delete(call)
    call.respondedMs = this.#now()
    this.#options.calls.refused(call, error.code)
    this.#fail(call, error)
    if (this.#isDraining) this.#checkDrained()
  }

  #fail(call: ActiveCall, error: FndError): void {
    call.respondedMs = this.#now()
    call.request.onFailure(call, error)
  }

  /** The caller disconnected. */
  #abandon(call: ActiveCall): void {
    call.abandon(this.#now())
    if (!this.#pool.cancel(call, this.#now())) return
    this.#refuse(call, new FndError('client-gone'))
    this.#applyEffects()
  }

  #assign(call: ActiveCall, id: InstanceId, nowMs: number): void {
    if (call.request.confirm === undefined || call.wasRecalled) this.#start(call, id, nowMs)
    else this.#startConfirmed(call, id)
  }

  #startConfirmed(call: ActiveCall, id: InstanceId): void {
    call.request.confirm?.(() => this.#start(call, id, this.#now()))
  }

  /** Sends a call to the instance that has a slot for it. */
  #start(call: ActiveCall, id: InstanceId, nowMs: number): void {
    const running = this.#lifecycle.running.get(id)
    const client = running?.client
    if (running === undefined || client === null || client === undefined || client.isClosed) {
      // The instance exited since the pool decided. Nothing was sent, so the call may go elsewhere.
      this.#placeAgain(call, nowMs)
      return this.#applyEffectsSoon()
    }
    if (!call.wasRecalled && call.request.tryStart?.(call) === false) {
      this.#pool.release(id, 0, 'keep', nowMs)
      this.#refuse(call, new FndError('call-moved'))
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
    if (response.status !== 200) return this.#fail(call, errorOfResponse(call.spec, response))
    if (call.webSocket === 'open' && call.running) this.#pool.countWebSocket(call.running.id, 1)
    call.respondedMs = this.#now()
    if (call.request.pin === undefined) return call.request.onResponse(call, response)
    const headers = [...response.headers, instanceHeader, call.running?.name ?? '']
    call.request.onResponse(call, { ...response, headers })
  }

  /** Fails a call that got no response head. Why an instance died is known only after its exit. */
  async #failWithoutResponse(call: ActiveCall, code: ErrorCode): Promise<void> {
    if (code !== 'function-died') return this.#fail(call, new FndError(code))
    const exit = await Promise.race([call.running?.instance?.exited, Bun.sleep(exitStatusWaitMs)])
    this.#fail(call, new FndError(exit?.outOfMemory ? 'function-out-of-memory' : code))
  }

  /** Frees the slot of a call whose exchange has completed or failed. */
  release(call: ActiveCall, outcome: CallOutcome): void {
    const { running } = call
    assert(running !== null, 'only a placed call has a slot to give back')
    this.#calls.delete(call)
    const nowMs = this.#now()
    call.finish(nowMs)
    call.outcome = outcome
    this.#options.instances.end(running.name, call.id)
    this.#options.calls.released(call, outcome)
    // The instance of a session takes several calls at a time, whatever its setting says.
    const concurrency = call.request.pin?.kind === 'session' ? Infinity : call.spec.concurrency
    let verdict = verdictOf(outcome, concurrency, call.respondedMs > 0)
    if (verdict === 'unfit' && running.instance?.recheck !== undefined) {
      running.instance.recheck(call.spec.timeoutMs)
      verdict = 'keep'
    }
    if (verdict === 'unfit') running.isUnfit = true
    if (outcome === 'timed-out') running.hasBlockedSeveral ||= this.#pool.blocksSeveral(running.id)
    // The lifetime of a WebSocket must not distort the estimate of run time.
    const runMs = call.webSocket === 'open' ? 0 : call.phases(nowMs).runMs
    if (call.webSocket === 'open') this.#pool.countWebSocket(running.id, -1)
    this.#pins.releasing(call, running, nowMs)
    this.#pool.release(running.id, runMs, verdict, nowMs)
    const code = codeOf(outcome)
    if (code === 'function-died') running.brokenCalls += 1
    if (call.respondedMs === 0 && code !== undefined) void this.#failWithoutResponse(call, code)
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
    for (const effect of this.#pool.takeEffects()) this.#applyEffect(effect)
  }

  #applyEffect(effect: Effect<ActiveCall>): void {
    switch (effect.do) {
      case 'assign':
        return this.#assign(effect.call, effect.instance, this.#now())
      case 'fail': {
        const { code, call } = effect
        const detail =
          effect.detail ?? (code === 'busy' ? this.#lifecycle.describeFetch(call.spec) : undefined)
        const error = new FndError(code, detail === undefined ? {} : { detail })
        return this.#refuse(effect.call, error)
      }
      case 'start':
        void this.#lifecycle.start(effect.instance, this.#specs.get(effect.key))
        return
      case 'stop':
        void this.#lifecycle.stop(effect.instance, effect.why, this.#specs.get(effect.key))
        return
      case 'pause':
        void this.#lifecycle.pause(effect.instance)
        return
      case 'resume':
        void this.#lifecycle.resume(effect.instance)
        return
    }
  }

  #onSweep(): void {
    const nowMs = this.#now()
    for (const call of this.#calls.copy()) {
      if (call.deadlineMs <= nowMs || this.#blocksStop(call)) call.timeOut(nowMs)
      if (!call.isWatched && nowMs - call.arrivedMs >= watchedFromMs) this.#watchCaller(call)
    }
    this.#pins.sweep(nowMs, this.#isDraining)
    this.#isolated.sweep()
    this.#sweeps += 1
    if (this.#sweeps % coresEvery === 0) this.#pool.isSaturated = this.#options.isSaturated()
    if (this.#sweeps % sharesEvery === 0) this.#measure(nowMs)
    if (this.#sweeps % filesEvery === 0) this.#openFiles.check(this.#calls.copy(), nowMs)
    this.#recallFromBlocked(nowMs)
    this.#pool.tick(nowMs)
    this.#applyEffects()
    for (const key of this.#retired) {
      if (this.#pool.has(key)) continue
      if (this.#retired.delete(key)) this.#specs.delete(key)
    }
  }

  /** Places again, oldest first, the calls that an instance with a blocked loop has not begun. */
  #recallFromBlocked(nowMs: number): void {
    const threadOf = (id: InstanceId) => this.#lifecycle.running.get(id)?.instance?.mainThread?.()
    if (!this.#pool.findBlocked(threadOf, nowMs)) return
    for (const call of this.#calls.copy().sort((a, b) => a.arrivedMs - b.arrivedMs)) {
      const { running } = call
      if (running === null || !this.#pool.mayRecall(running.id, nowMs - call.arrivedMs)) continue
      if (call.request.pin?.instance === running.name || !call.recall()) continue
      this.#pool.recalled(running.id, nowMs)
      this.#options.instances.end(running.name, call.id)
      this.#options.calls.recalled?.(call)
      this.#placeAgain(call, nowMs)
    }
  }

  /** Whether the call is a WebSocket that would keep a stopping instance alive indefinitely. */
  #blocksStop({ webSocket, running }: ActiveCall): boolean {
    if (webSocket !== 'open' || running === null) return false
    const isReplaced = this.#retired.has(running.spec.key) && !this.#pins.isHeld(running)
    return this.#isDraining || isReplaced || running.isUnfit || this.#pool.isSurplus(running.id)
  }

  /** Closes the WebSockets that are open now, so that their clients connect to another node. */
  closeWebSockets(): void {
    for (const call of this.#calls.copy()) if (call.webSocket === 'open') call.deadlineMs = 0
  }

  #measure(nowMs: number): void {
    const cpuMsOf = new Map<InstanceId, number | undefined>()
    for (const id of this.#pool.toMeasure()) {
      cpuMsOf.set(id, this.#lifecycle.running.get(id)?.instance?.cpuMs?.())
    }
    if (cpuMsOf.size > 0) this.#pool.observe(cpuMsOf, nowMs)
  }

  /** Only older calls are watched; short ones finish before a disconnect would matter. */
  #watchCaller(call: ActiveCall): void {
    call.isWatched = true
    const { signal } = call.request.caller
    if (signal.aborted) this.#abandon(call)
    else signal.addEventListener('abort', () => this.#abandon(call), { once: true })
  }

  /**
   * Refuses new calls, waits at most `timeoutMs` for current ones and for background work, and
   * stops every instance. Resolves when none is left.
   */
  async drain(timeoutMs: number): Promise<void> {
    const untilMs = this.#now() + timeoutMs
    this.#isDraining = true
    this.#pool.drain(this.#now())
    this.#applyEffects()
    const drained = new Promise<void>(resolve => {
      this.#onDrained = resolve
    })
    this.#checkDrained()
    await waitAtMost(drained, timeoutMs)
    clearInterval(this.#sweep)
    for (const call of this.#calls.copy()) {
      if (this.#pool.cancel(call, this.#now())) this.#refuse(call, new FndError('shutting-down'))
    }
    const stopped = Promise.all(
      [...this.#lifecycle.running.values()].map(({ id, spec }) =>
        this.#lifecycle.stop(id, 'draining', this.#specs.get(spec.key)),
      ),
    )
    await waitAtMost(stopped, Math.max(0, untilMs - this.#now()))
    this.#lifecycle.stops.hurryAll(Math.max(shortGraceMs, Math.min(timeoutMs, lastGraceMsMax)))
    await stopped
  }

  #checkDrained(): void {
    if (this.#calls.isEmpty) this.#onDrained?.()
  }

  #now(): number {
    return this.#options.clock.monotonicMs()
  }
}
