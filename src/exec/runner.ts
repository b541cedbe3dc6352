/**
 * Carries out what the pool decides: starts and stops instances, and takes each call through
 * queued → placed → running → done. The invoke path allocates one `ActiveCall` and one exchange,
 * sets no timer and touches no disk; deadlines are looked after by one sweep.
 */
import { assert, type ErrorCode, FndError } from '../errors.ts'
import type { Reply } from '../http/exchange.ts'
import { ActiveCall, type CallAsker } from './active-call.ts'
import { type CallEnd, codeOf, verdictOf } from './call.ts'
import { CallList } from './call-list.ts'
import { Deadlines } from './deadlines.ts'
import type { FnSpec } from './driver.ts'
import { Lifecycle, type LifecycleOptions } from './lifecycle.ts'
import type { CallObserver } from './observers.ts'
import type { FnLoad } from './pool/fleet.ts'
import type { PoolLoad } from './pool/inventory.ts'
import { type Effect, type InstanceId, Pool, type PoolLimits, sweepMs } from './pool/pool.ts'
import { refusalOf } from './reply-refusal.ts'

export interface RunnerOptions extends LifecycleOptions {
  readonly pool: PoolLimits
  /** Whether the cores were full since it was last asked. */
  readonly isSaturated: () => boolean
  readonly calls: CallObserver
}

/** Calls that run or wait for this long are worth the cost of hearing that their caller left. */
const watchedFromMs = 100
/** Sweeps between looks at the cores: ten ticks of the kernel's clock, and `settleMs`. */
const coresEvery = 2
/** Sweeps between looks at the CPU time of instances: twenty ticks of the kernel's clock. */
const sharesEvery = 4
/** How long to wait for the reason of an instance's death before its callers are answered. */
const deathReasonMs = 250

export class Runner {
  readonly #options: RunnerOptions
  readonly #pool: Pool<ActiveCall>
  readonly #specs = new Map<string, FnSpec>()
  /** Specs to forget once the pool has: until then it may still start them for waiting calls. */
  readonly #retired = new Set<string>()
  readonly #lifecycle: Lifecycle
  /** Calls that wait for a slot or hold one. */
  readonly #calls = new CallList()
  readonly #deadlines = new Deadlines()
  readonly #sweep: ReturnType<typeof setInterval>
  #isDraining = false
  #isCarryOutDue = false
  #sweeps = 0
  #onQuiet: (() => void) | null = null

  constructor(options: RunnerOptions) {
    this.#options = options
    this.#pool = new Pool<ActiveCall>(options.pool)
    this.#lifecycle = new Lifecycle(options, this.#pool, () => this.#carryOut())
    this.#sweep = setInterval(() => this.#onSweep(), sweepMs)
  }

  stats(): ReturnType<Pool<ActiveCall>['stats']> {
    return this.#pool.stats()
  }

  strain(): ReturnType<Pool<ActiveCall>['strain']> {
    return this.#pool.strain(this.#now())
  }

  /** Starts instances for calls that are about to come. Poll it until it returns true. */
  warm(key: string, places: number): boolean {
    const isWarm = this.#pool.warm(key, places, this.#now())
    this.#carryOut()
    return isWarm
  }

  loadOf(key: string): FnLoad | undefined {
    return this.#pool.loadOf(key, this.#now())
  }

  get memoryMbFree(): number {
    return this.#pool.memoryMbFree
  }

  get limits(): PoolLimits {
    return this.#options.pool
  }

  /** The pool's load, keyed by function id. */
  load(): PoolLoad {
    const { fns, ...load } = this.#pool.load(this.#now())
    const idOf = (key: string) => this.#specs.get(key)?.routeId ?? this.#specs.get(key)?.fnId ?? key
    return { ...load, fns: new Map(Array.from(fns, ([key, each]) => [idOf(key), each])) }
  }

  knownSpecs(): FnSpec[] {
    return [...this.#specs.values()]
  }

  /** The ready instances of a spec, for people. */
  instancesOf(key: string): { id: string; pid: number; memoryBytes: number | undefined }[] {
    const found = []
    for (const { name, spec, instance } of this.#lifecycle.running.values()) {
      if (spec.key !== key || instance === null) continue
      found.push({ id: name, pid: instance.pid, memoryBytes: instance.memoryBytes() })
    }
    return found
  }

  /** Makes a spec known, and starts its `instancesMin`. */
  define(spec: FnSpec): void {
    const isKnown = this.#pool.has(spec.key) && this.#specs.has(spec.key)
    // A retiring spec that is wanted again, because a change was undone, is kept.
    if (isKnown && !this.#retired.has(spec.key)) return
    this.#retired.delete(spec.key)
    this.#specs.set(spec.key, spec)
    this.#pool.define(spec, this.#now())
    this.#carryOut()
  }

  /** The function changed or went: its instances go as they fall idle. */
  retire(key: string): void {
    if (!this.#specs.has(key)) return
    this.#pool.retire(key, this.#now())
    this.#retired.add(key)
    this.#carryOut()
  }

  /**
   * Runs one call of a defined spec; `asker` hears of it when the head of its reply is here,
   * perhaps within this call. By callbacks, because each promise on the way would cost as much as
   * the pool.
   */
  call(spec: FnSpec, asker: CallAsker): void {
    const call = this.#arrived(spec, asker)
    if (this.#isDraining) return this.#refuse(call, new FndError('shutting-down'))
    this.#place(call, call.arrivedMs)
    this.#carryOutSoon()
  }

  /** Ends a call that came to nothing before it could be placed. */
  refuse(spec: FnSpec, asker: CallAsker, error: FndError): void {
    this.#refuse(this.#arrived(spec, asker), error)
  }

  #arrived(spec: FnSpec, asker: CallAsker): ActiveCall {
    this.#options.calls.queued(spec)
    return new ActiveCall(this, asker.callId ?? this.#options.ids.next(), spec, asker, this.#now())
  }

  #place(call: ActiveCall, nowMs: number): void {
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
    else if (!call.wasRecalled) call.asker.waits?.(call)
  }

  /** Takes back a call that has no place yet. False when it has one, or is over. */
  withdraw(call: ActiveCall): boolean {
    if (call.wasRecalled || !this.#pool.cancel(call, this.#now())) return false
    this.#refuse(call, new FndError('call-moved'))
    this.#carryOutSoon()
    return true
  }

  /** The call ends without a slot. */
  #refuse(call: ActiveCall, error: FndError): void {
    this.#calls.delete(call)
    call.answeredMs = this.#now()
    this.#options.calls.refused(call, error.code)
    this.#fail(call, error)
    if (this.#isDraining) this.#checkQuiet()
  }

  #fail(call: ActiveCall, error: FndError): void {
    call.answeredMs = this.#now()
    call.asker.failed(call, error)
  }

  /** The caller went away. */
  #abandon(call: ActiveCall): void {
    call.isAbandoned = true
    call.exchange?.abort('aborted')
    if (!this.#pool.cancel(call, this.#now())) return
    this.#refuse(call, new FndError('client-gone'))
    this.#carryOut()
  }

  #assign(call: ActiveCall, id: InstanceId, nowMs: number): void {
    if (call.asker.confirm === undefined || call.wasRecalled) this.#start(call, id, nowMs)
    else this.#startConfirmed(call, id)
  }

  #startConfirmed(call: ActiveCall, id: InstanceId): void {
    call.asker.confirm?.(() => this.#start(call, id, this.#now()))
  }

  /** Sends a call to the instance that has a slot for it. */
  #start(call: ActiveCall, id: InstanceId, nowMs: number): void {
    const running = this.#lifecycle.running.get(id)
    const client = running?.client
    if (running === undefined || client === null || client === undefined || client.isClosed) {
      // The instance ended since the pool decided. Nothing was sent, so the call may go elsewhere.
      this.#calls.delete(call)
      this.#place(call, nowMs)
      return this.#carryOutSoon()
    }
    if (!call.wasRecalled && call.asker.begins?.(call) === false) {
      this.#pool.release(id, 0, 'keep', nowMs)
      this.#refuse(call, new FndError('call-moved'))
      return this.#carryOutSoon()
    }
    call.running = running
    call.run(nowMs, running.startedMs, running.readyMs)
    const { timeoutMs = call.spec.timeoutMs } = call.asker
    call.deadlineMs = nowMs + timeoutMs
    this.#options.instances.begin(running.name, call.spec.fnId, call.id)
    this.#options.calls.placed(call)
    const own =
      `fn-call-id: ${call.id}\r\n` +
      `fn-deadline: ${this.#deadlines.text(this.#options.clock.nowMs() + timeoutMs)}\r\n`
    call.exchange = call.send(client, own)
    if (call.isAbandoned) call.exchange.abort('aborted')
  }

  /** The head of the reply is here. Any status but 200 is a failure, and its body is dropped. */
  replied(call: ActiveCall, reply: Reply): void {
    if (reply.status !== 200) return this.#fail(call, refusalOf(call.spec, reply))
    call.answeredMs = this.#now()
    call.asker.answered(call, reply)
  }

  /** The reply broke before its head. How an instance died is known only when it is gone. */
  async #failBroken(call: ActiveCall, code: ErrorCode): Promise<void> {
    if (code !== 'function-died') return this.#fail(call, new FndError(code))
    const exit = await Promise.race([call.running?.instance?.exited, Bun.sleep(deathReasonMs)])
    this.#fail(call, new FndError(exit?.outOfMemory ? 'function-out-of-memory' : code))
  }

  /** The exchange is over, whole or broken: the slot is free. */
  release(call: ActiveCall, end: CallEnd): void {
    const { running } = call
    assert(running !== null, 'only a placed call has a slot to give back')
    this.#calls.delete(call)
    const nowMs = this.#now()
    call.end(nowMs)
    this.#options.instances.end(running.name, call.id)
    this.#options.calls.released(call, end)
    const verdict = verdictOf(end, call.spec.concurrency)
    if (verdict === 'unfit') running.isUnfit = true
    // The life of a WebSocket says nothing of how long calls take.
    const runMs = call.webSocket === 'open' ? 0 : call.phases(nowMs).runMs
    this.#pool.release(running.id, runMs, verdict, nowMs)
    const code = codeOf(end)
    if (call.answeredMs === 0 && code !== undefined) void this.#failBroken(call, code)
    this.#carryOutSoon()
    if (this.#isDraining) this.#checkQuiet()
  }

  /**
   * At the end of this turn of the event loop, so that the calls that get the slots of many replies
   * are sent together: an instance that is woken for each of them takes half as long again.
   */
  #carryOutSoon(): void {
    if (this.#isCarryOutDue || !this.#pool.hasEffects) return
    this.#isCarryOutDue = true
    setImmediate(() => {
      this.#isCarryOutDue = false
      this.#carryOut()
    })
  }

  #carryOut(): void {
    for (const effect of this.#pool.takeEffects()) this.#carryOutOne(effect)
  }

  #carryOutOne(effect: Effect<ActiveCall>): void {
    switch (effect.do) {
      case 'assign':
        return this.#assign(effect.call, effect.instance, this.#now())
      case 'fail': {
        const { code, call } = effect
        const detail =
          effect.detail ?? (code === 'busy' ? this.#lifecycle.awaited(call.spec) : undefined)
        const error = new FndError(code, detail === undefined ? {} : { detail })
        return this.#refuse(effect.call, error)
      }
      case 'start':
        void this.#lifecycle.start(effect.instance, this.#specs.get(effect.key))
        return
      case 'stop':
        void this.#lifecycle.stop(effect.instance, effect.why)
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
      if (call.deadlineMs <= nowMs || this.#holdsUpStop(call)) call.exchange?.abort('timed-out')
      if (!call.isWatched && nowMs - call.arrivedMs >= watchedFromMs) this.#watchCaller(call)
    }
    this.#sweeps += 1
    if (this.#sweeps % coresEvery === 0) this.#pool.isSaturated = this.#options.isSaturated()
    if (this.#sweeps % sharesEvery === 0) this.#measure(nowMs)
    this.#recallFromBlocked(nowMs)
    this.#pool.tick(nowMs)
    this.#carryOut()
    for (const key of this.#retired) {
      if (this.#pool.has(key)) continue
      if (this.#retired.delete(key)) this.#specs.delete(key)
    }
  }

  /** Places anew, oldest first, the calls that a computing instance has not begun. */
  #recallFromBlocked(nowMs: number): void {
    const threadOf = (id: InstanceId) => this.#lifecycle.running.get(id)?.instance?.mainThread?.()
    if (!this.#pool.findBlocked(threadOf, nowMs)) return
    for (const call of this.#calls.copy().sort((a, b) => a.arrivedMs - b.arrivedMs)) {
      const { running } = call
      if (running === null || !this.#pool.mayRecall(running.id, nowMs - call.arrivedMs)) continue
      if (!call.recall()) continue
      this.#pool.recalled(running.id, nowMs)
      this.#options.instances.end(running.name, call.id)
      this.#options.calls.recalled?.(call)
      this.#calls.delete(call)
      this.#place(call, nowMs)
    }
  }

  /** A WebSocket would keep an instance alive for ever that is meant to go. */
  #holdsUpStop({ webSocket, spec, running }: ActiveCall): boolean {
    if (webSocket !== 'open') return false
    return this.#isDraining || this.#retired.has(spec.key) || running?.isUnfit === true
  }

  /** Ends the WebSockets that are open now, so that their callers connect to another node. */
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

  /** Only calls of some age are watched; shorter ones end before it would matter. */
  #watchCaller(call: ActiveCall): void {
    call.isWatched = true
    const { signal } = call.asker.caller
    if (signal.aborted) this.#abandon(call)
    else signal.addEventListener('abort', () => this.#abandon(call), { once: true })
  }

  /**
   * Takes no more calls, lets those it has come to their end for at most `timeoutMs`, then stops
   * every instance. Resolves when none is left.
   */
  async drain(timeoutMs: number): Promise<void> {
    this.#isDraining = true
    this.#pool.drain(this.#now())
    this.#carryOut()
    const isQuiet = new Promise<void>(resolve => {
      this.#onQuiet = resolve
    })
    this.#checkQuiet()
    await Promise.race([isQuiet, Bun.sleep(timeoutMs)])
    clearInterval(this.#sweep)
    for (const call of this.#calls.copy()) {
      if (this.#pool.cancel(call, this.#now())) this.#refuse(call, new FndError('shutting-down'))
    }
    await Promise.all(
      [...this.#lifecycle.running.keys()].map(id => this.#lifecycle.stop(id, 'draining')),
    )
  }

  #checkQuiet(): void {
    if (this.#calls.isEmpty) this.#onQuiet?.()
  }

  #now(): number {
    return this.#options.clock.monotonicMs()
  }
}
