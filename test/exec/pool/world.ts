/**
 * A model for the pool's random tests. It follows the pool's effects and checks them against the
 * rules, without reading the pool's own state.
 */

import { expect } from 'bun:test'
import { slowStartMs } from '../../../src/exec/pool/inventory.ts'
import { type Demand, type InstanceId, Pool } from '../../../src/exec/pool/pool.ts'
import { demands, limits } from './demands.ts'

interface Call {
  readonly id: number
}

export interface ModelInstance {
  readonly id: InstanceId
  readonly key: string
  state: 'starting' | 'ready' | 'paused' | 'resuming' | 'doomed'
  calls: Call[]
  canPause: boolean
  /** When it was last used. */
  idleSinceMs: number
  /** When it must be paused if it stays idle. */
  pauseDueMs: number
  /** Waits for a download. A start that ever did may exceed the limit on concurrent starts. */
  fetching: 'never' | 'now' | 'over'
  readonly startedMs: number
}

export class World {
  readonly pool: Pool<Call>
  readonly quotaMb: number
  readonly instances = new Map<InstanceId, ModelInstance>()
  /** Ids of stopped or exited instances, for late reports. */
  readonly formerIds: InstanceId[] = []
  /** FIFO per key. */
  readonly queues = new Map<string, Call[]>()
  readonly retired = new Set<string>()
  isDraining = false
  nowMs = 0
  lastCall = 0
  cpuMs = 0
  sampledAtMs = 0
  ended = new Set<number>()
  /** The latest time until which failed starts may delay new ones. */
  readonly backoffUntilMs = new Map<string, number>()

  constructor(quotaMb = Infinity) {
    this.quotaMb = quotaMb
    this.pool = new Pool({ ...limits, quotaMbOf: () => quotaMb })
    for (const each of demands) this.define(each.key)
  }

  define(key: string): void {
    this.retired.delete(key)
    this.pool.define(this.demandOf(key), this.nowMs)
    this.settle()
  }

  retire(key: string): void {
    if (this.pool.has(key)) this.retired.add(key)
    this.pool.retire(key, this.nowMs)
    this.settle()
    for (const instance of this.of(key)) {
      const mayCome = instance.state === 'starting' || instance.state === 'resuming'
      const mayWork = mayCome && this.queue(key).length > 0
      expect(instance.calls.length > 0 || mayWork).toBe(true)
    }
  }

  demandOf(key: string): Demand {
    const found = demands.find(each => each.key === key)
    if (found === undefined) throw new Error(`no demand ${key}`)
    return found
  }

  of(key: string): ModelInstance[] {
    return [...this.instances.values()].filter(instance => instance.key === key)
  }

  queue(key: string): Call[] {
    const queue = this.queues.get(key) ?? []
    this.queues.set(key, queue)
    return queue
  }

  waiting(): number {
    return [...this.queues.values()].reduce((sum, queue) => sum + queue.length, 0)
  }

  freeSlots(instance: ModelInstance): number {
    if (instance.state !== 'ready') return 0
    return this.demandOf(instance.key).concurrency - instance.calls.length
  }

  take(call: Call, id: InstanceId): void {
    const instance = this.instances.get(id)
    if (instance === undefined) throw new Error('a call went to an instance that is not there')
    expect(this.freeSlots(instance)).toBeGreaterThan(0)
    instance.calls.push(call)
  }

  end(call: Call): void {
    expect(this.ended.has(call.id)).toBe(false)
    this.ended.add(call.id)
  }

  acquire(key: string): void {
    if (!this.pool.has(key)) this.define(key)
    this.lastCall += 1
    const call = { id: this.lastCall }
    const free = this.of(key).filter(instance => this.freeSlots(instance) > 0)
    const { memoryMb, concurrency } = this.demandOf(key)
    const waitingBefore = this.waiting()
    const placement = this.pool.acquire(key, call, this.nowMs)
    if (typeof placement === 'number') {
      expect(free.map(instance => instance.id)).toContain(placement)
      if (concurrency === 1) {
        const newestMs = Math.max(...free.map(each => each.idleSinceMs))
        expect(this.instances.get(placement)?.idleSinceMs).toBe(newestMs)
      } else this.checkPacking(free, placement)
      this.take(call, placement)
    } else {
      expect(this.isDraining || free.length === 0).toBe(true)
      if (placement === 'waiting') this.queue(key).push(call)
      else this.end(call)
      const isTooLarge = memoryMb > limits.memoryMbMax && !this.isDraining
      expect(placement === 'too-large').toBe(isTooLarge)
      const hasInstance = this.of(key).length > 0
      const isFull =
        waitingBefore >= limits.waitingMax || this.queue(key).length >= limits.waitingPerFnMax
      if (placement === 'busy' && !this.isDraining) expect(hasInstance && !isFull).toBe(false)
    }
    this.settle()
  }

  /**
   * For any CPU readings: an idle instance is chosen only while fewer than one per core are busy,
   * or those are full. Beyond that number, the one with the most calls is chosen.
   */
  checkPacking(free: ModelInstance[], placement: InstanceId): void {
    const busyFree = free.filter(each => each.calls.length > 0).map(each => each.calls.length)
    const load = free.find(each => each.id === placement)?.calls.length ?? 0
    const key = this.instances.get(placement)?.key ?? ''
    const ready = this.of(key).filter(each => each.state === 'ready')
    const busy = ready.filter(each => each.calls.length > 0).length
    if (load === 0 && busyFree.length > 0) expect(busy).toBeLessThan(limits.cpus)
    if (busy > limits.cpus && busyFree.length > 0) expect(load).toBe(Math.max(...busyFree))
  }

  release(instance: ModelInstance, pick: number, verdict: 'keep' | 'unfit'): void {
    const [call] = instance.calls.splice(pick % instance.calls.length, 1)
    if (call === undefined) return
    this.end(call)
    if (verdict === 'unfit') instance.state = 'doomed'
    if (instance.calls.length === 0) this.markIdle(instance)
    this.pool.release(instance.id, 1 + (pick % 60), verdict, this.nowMs)
    // At the quota, it may make way for another function once its other calls have finished.
    if (this.pool.isSurplus(instance.id)) instance.state = 'doomed'
    this.settle()
  }

  markIdle(instance: ModelInstance): void {
    instance.idleSinceMs = this.nowMs
    const { pauseAfterMs } = this.demandOf(instance.key)
    instance.pauseDueMs = instance.canPause ? this.nowMs + pauseAfterMs : Number.POSITIVE_INFINITY
  }

  ready(instance: ModelInstance, canPause = false): void {
    instance.state = 'ready'
    instance.canPause = canPause
    this.markIdle(instance)
    this.pool.ready(instance.id, this.nowMs, canPause)
    this.settle()
  }

  resumed(instance: ModelInstance): void {
    instance.state = 'ready'
    this.markIdle(instance)
    this.pool.resumed(instance.id, this.nowMs)
    this.settle()
  }

  /** The resulting effects must stop the instance. */
  resumeFailed(instance: ModelInstance): void {
    this.pool.resumeFailed(instance.id, this.nowMs)
    this.settle()
    expect(this.instances.has(instance.id)).toBe(false)
  }

  /** The instance keeps its idle time, and the pause is retried within a second. */
  pauseFailed(instance: ModelInstance): void {
    instance.state = 'ready'
    const { pauseAfterMs } = this.demandOf(instance.key)
    instance.pauseDueMs = this.nowMs + Math.max(1000, pauseAfterMs)
    this.pool.pauseFailed(instance.id, this.nowMs)
    this.settle()
  }

  fetch(instance: ModelInstance): void {
    instance.fetching = instance.fetching === 'now' ? 'over' : 'now'
    this.pool.fetching(instance.id, instance.fetching === 'now', this.nowMs)
    this.settle()
  }

  lose(instance: ModelInstance, isFailure: boolean): void {
    this.instances.delete(instance.id)
    this.formerIds.push(instance.id)
    for (const call of instance.calls) this.end(call)
    const waiting = [...this.queue(instance.key)]
    const isAlone = !this.of(instance.key).some(other => other.state !== 'doomed')
    const isStart = instance.state === 'starting'
    if (isStart) this.backoffUntilMs.set(instance.key, this.nowMs + 5000)
    if (isFailure) this.pool.failed(instance.id, 'init-failed', 'why', this.nowMs)
    else this.pool.gone(instance.id, this.nowMs)
    this.settle()
    if (isFailure && isAlone) expect(this.queue(instance.key)).toEqual([])
    // No call fails while another instance takes calls, or will.
    if (!isAlone) expect(this.queue(instance.key)).toEqual(waiting)
  }

  cancel(pick: number): void {
    const waiting = [...this.queues.values()].flat()
    const call = waiting[pick % Math.max(1, waiting.length)]
    if (call === undefined) {
      expect(this.pool.cancel({ id: -1 }, this.nowMs)).toBe(false)
      return
    }
    expect(this.pool.cancel(call, this.nowMs)).toBe(true)
    expect(this.pool.cancel(call, this.nowMs)).toBe(false)
    this.unqueue(call)
    this.end(call)
    this.settle()
  }

  unqueue(call: Call): { key: string; position: number } {
    for (const [key, queue] of this.queues) {
      const position = queue.indexOf(call)
      if (position < 0) continue
      queue.splice(position, 1)
      return { key, position }
    }
    throw new Error('an effect names a call that does not wait')
  }

  tick(ms: number): void {
    this.nowMs += ms
    this.pool.tick(this.nowMs)
    this.settle()
    for (const instance of this.instances.values()) {
      if (!this.isIdle(instance)) continue
      expect(instance.pauseDueMs).toBeGreaterThan(this.nowMs)
    }
    this.checkIdleTimeouts()
  }

  /** Each instance has computed for its share of the time since the last sample. */
  observe(pick: number): void {
    this.pool.isSaturated = pick % 5 === 0
    const measured = this.pool.toMeasure()
    for (const id of measured) {
      const instance = this.instances.get(id)
      expect(instance?.state).toBe('ready')
      expect(this.demandOf(instance?.key ?? '').concurrency).toBeGreaterThan(1)
    }
    this.cpuMs += (this.nowMs - this.sampledAtMs) * (pick % 3 === 0 ? 0.3 : 1)
    this.sampledAtMs = this.nowMs
    const cpuMs = pick % 50 === 0 ? undefined : this.cpuMs
    this.pool.observe(new Map([...measured, ...this.formerIds].map(id => [id, cpuMs])), this.nowMs)
    this.settle()
  }

  /** Applies the effects, then checks the invariants that hold between operations. */
  settle(): void {
    for (const effect of this.pool.takeEffects()) {
      if (effect.do === 'start') {
        const { key, instance: id } = effect
        const times = { idleSinceMs: 0, pauseDueMs: 0, startedMs: this.nowMs }
        const fresh = { id, key, state: 'starting', calls: [], canPause: false, ...times } as const
        this.instances.set(id, { ...fresh, calls: [], fetching: 'never' })
        this.checkMemory()
      } else if (effect.do === 'pause' || effect.do === 'resume') {
        this.follow(effect.do, effect.instance)
      } else if (effect.do === 'stop') {
        const instance = this.instances.get(effect.instance)
        expect(instance?.calls).toEqual([])
        if (effect.why === 'evicted' || effect.why === 'idle') {
          const warm = this.of(effect.key).filter(other => this.isWarm(other))
          expect(warm.length).toBeGreaterThan(this.demandOf(effect.key).instancesMin)
          expect(warm.map(each => each.id)).toContain(effect.instance)
        }
        if (effect.why === 'idle') {
          const unused = this.of(effect.key).filter(each => this.isUnused(each))
          const oldestMs = Math.min(...unused.map(each => each.idleSinceMs))
          expect(instance?.idleSinceMs).toBe(oldestMs)
          expect(this.nowMs - oldestMs).toBeGreaterThanOrEqual(300)
        }
        this.instances.delete(effect.instance)
        this.formerIds.push(effect.instance)
      } else {
        const { position } = this.unqueue(effect.call)
        if (effect.do === 'assign') {
          expect(position).toBe(0)
          this.take(effect.call, effect.instance)
        } else this.end(effect.call)
      }
    }
    this.check()
  }

  follow(what: 'pause' | 'resume', id: InstanceId): void {
    const instance = this.instances.get(id)
    if (instance === undefined) throw new Error('an effect names an instance that is not there')
    if (what === 'pause') {
      expect(this.isIdle(instance)).toBe(true)
      expect(instance.pauseDueMs).toBeLessThanOrEqual(this.nowMs)
      instance.state = 'paused'
      return
    }
    const paused = this.of(instance.key).filter(each => each.state === 'paused')
    const newestMs = Math.max(...paused.map(each => each.idleSinceMs))
    expect([instance.state, instance.idleSinceMs]).toEqual(['paused', newestMs])
    const isWanted = this.queue(instance.key).length > 0
    expect(isWanted || this.of(instance.key).some(each => each.calls.length > 1)).toBe(true)
    instance.state = 'resuming'
  }

  isIdle(instance: ModelInstance): boolean {
    return instance.state === 'ready' && instance.calls.length === 0
  }

  isUnused(instance: ModelInstance): boolean {
    return instance.state === 'paused' || this.isIdle(instance)
  }

  isWarm(instance: ModelInstance): boolean {
    return instance.state === 'paused' || instance.state === 'ready'
  }

  checkMemory(): void {
    let usedMb = 0
    for (const { key } of this.instances.values()) usedMb += this.demandOf(key).memoryMb
    expect(usedMb).toBeLessThanOrEqual(Math.min(limits.memoryMbMax, this.quotaMb))
  }

  check(): void {
    this.checkMemory()
    const starting = [...this.instances.values()].filter(each => each.state === 'starting')
    const inTurn = starting.filter(each => each.fetching === 'never')
    const young = inTurn.filter(each => this.nowMs - each.startedMs < slowStartMs)
    const byApp = Map.groupBy(inTurn, each => this.demandOf(each.key).appId)
    for (const group of [young, ...byApp.values()]) {
      expect(group.length).toBeLessThanOrEqual(limits.startsMax)
    }
    const counted = starting.filter(each => each.fetching !== 'now').length
    expect(this.pool.stats().starting).toBe(counted)
    for (const { key, instancesMax } of demands) {
      const instances = this.of(key)
      expect(instances.length).toBeLessThanOrEqual(instancesMax)
      // No lost wakeup: a call never waits while a slot is free.
      const isFree = instances.some(instance => this.freeSlots(instance) > 0)
      expect(isFree && this.queue(key).length > 0).toBe(false)
      const isPaused = instances.some(each => each.state === 'paused')
      const resuming = instances.filter(each => each.state === 'resuming')
      const slotsToCome = resuming.length * this.demandOf(key).concurrency
      expect(isPaused && this.queue(key).length > slotsToCome).toBe(false)
      if (!this.retired.has(key) && !this.isDraining) continue
      expect(instances.some(each => this.isUnused(each))).toBe(false)
      if (instances.length + this.queue(key).length > 0 || this.isDraining) continue
      expect(this.pool.has(key)).toBe(false)
    }
    this.checkStats()
    for (const { key } of demands) this.checkProgress(key, counted)
  }

  checkIdleTimeouts(): void {
    for (const { key, idleTimeoutMs, instancesMin } of demands) {
      const instances = this.of(key)
      const unused = instances.filter(each => this.isUnused(each))
      const warm = instances.filter(each => this.isWarm(each)).length
      if (unused.length === 0 || warm <= instancesMin) continue
      const oldestMs = Math.min(...unused.map(each => each.idleSinceMs))
      expect(this.nowMs).toBeLessThan(oldestMs + idleTimeoutMs)
    }
  }

  /** Checks that a function with waiting calls and no instance gets one as soon as possible. */
  checkProgress(key: string, starting: number): void {
    const { memoryMb, instancesMax } = this.demandOf(key)
    const instances = this.of(key)
    if (this.queue(key).length === 0 || instances.length >= instancesMax) return
    if (instances.some(each => each.state !== 'doomed') || starting >= limits.startsMax) return
    if ((this.backoffUntilMs.get(key) ?? 0) > this.nowMs) return
    const { memoryMbUsed, memoryMbEvictable } = this.pool.stats()
    // At the quota, room may be kept for another function that has no instance.
    const others = demands.filter(one => one.key !== key && this.queue(one.key).length > 0)
    if (this.quotaMb < Infinity && others.some(one => this.of(one.key).length === 0)) return
    const roomMb = Math.min(limits.memoryMbMax, this.quotaMb) - memoryMbUsed + memoryMbEvictable
    expect(roomMb).toBeLessThan(memoryMb)
  }

  checkStats(): void {
    const stats = this.pool.stats()
    expect(stats.waiting).toBe(this.waiting())
    let evictableMb = 0
    for (const fn of stats.fns) {
      const instances = this.of(fn.key)
      const count = (state: string) => instances.filter(each => each.state === state).length
      const idle = instances.filter(each => this.isIdle(each))
      expect(fn.paused).toBe(count('paused') + count('resuming'))
      expect(fn.idle).toBe(idle.length)
      expect([fn.starting, fn.doomed]).toEqual([count('starting'), count('doomed')])
      expect(fn.running).toBe(instances.reduce((sum, each) => sum + each.calls.length, 0))
      const unused = instances.filter(each => this.isUnused(each)).length
      const warm = instances.filter(each => this.isWarm(each)).length
      const { instancesMin, memoryMb } = this.demandOf(fn.key)
      const min = this.isDraining || fn.isRetired ? 0 : instancesMin
      evictableMb += memoryMb * Math.max(0, Math.min(unused, warm - min))
    }
    expect(stats.memoryMbEvictable).toBe(evictableMb)
    this.checkLoad(evictableMb)
  }

  /** Checks the load that is reported to other nodes. */
  checkLoad(evictableMb: number): void {
    const load = this.pool.load(this.nowMs)
    expect(load.memoryMbIdle).toBe(evictableMb)
    for (const { key } of demands) {
      const instances = this.of(key)
      const isClosing = this.retired.has(key) || this.isDraining
      const isUsed = instances.length + this.queue(key).length > 0
      expect(load.fns.has(key)).toBe(isUsed && !isClosing)
      const fn = this.pool.loadOf(key, this.nowMs)
      const free = instances.reduce((sum, each) => sum + this.freeSlots(each), 0)
      const pending = instances.filter(each => ['starting', 'resuming'].includes(each.state))
      expect([fn?.free ?? 0, fn?.starting ?? 0]).toEqual([free, pending.length])
    }
  }

  /** Runs until every call has finished and the pool is empty. */
  finish(): void {
    for (const { key } of demands) this.retire(key)
    for (let round = 0; this.instances.size + this.waiting() > 0; round += 1) {
      if (round > 1000) throw new Error('the pool does not come to rest')
      for (const instance of [...this.instances.values()]) {
        if (!this.instances.has(instance.id)) continue
        if (instance.state === 'starting') this.ready(instance)
        else if (instance.state === 'resuming') this.resumed(instance)
        else if (instance.calls.length > 0) this.release(instance, 0, 'keep')
      }
      this.tick(20)
    }
    expect(this.ended.size).toBe(this.lastCall)
    const { memoryMbUsed, memoryMbEvictable, starting, waiting } = this.pool.stats()
    expect([memoryMbUsed, memoryMbEvictable, starting, waiting]).toEqual([0, 0, 0, 0])
    if (!this.isDraining) expect(this.pool.stats().fns).toEqual([])
  }
}
