/** Starts, pauses, resumes and stops instances for the runner, and tells the pool the outcome. */

import type { Clock } from '../clock.ts'
import { assert, FndError } from '../errors.ts'
import type { ExchangeLimits } from '../http/exchange.ts'
import type { IdSource } from '../ids.ts'
import type { ActiveCall, Running } from './active-call.ts'
import type { Driver, FnSpec, Instance } from './driver.ts'
import type { InstanceNews, InstanceObserver } from './observers.ts'
import { canPause, Pauses } from './pauses.ts'
import type { InstanceId, Pool } from './pool/pool.ts'

export interface LifecycleOptions extends ExchangeLimits {
  readonly clock: Clock
  readonly ids: IdSource
  readonly drivers: readonly Driver[]
  readonly instances: InstanceObserver
}

/** An instance that is told to go gets this long before it is killed. */
const stopGraceMs = 500
/** The longest that a start waits for stops, which never end while a Docker daemon hangs. */
const stopsWaitMs = 2000
/** A start that is not prepared after this time counts as fetching. */
const fetchingFromMs = 250

export class Lifecycle {
  readonly running = new Map<InstanceId, Running>()
  readonly #options: LifecycleOptions
  readonly #pool: Pool<ActiveCall>
  readonly #carryOut: () => void
  readonly #pauses = new Pauses()
  /** Stops under way: a start waits a while for them, so that memory is not used twice. */
  readonly #stopping = new Set<Promise<void>>()

  /** `carryOut` is called whenever the pool may have new effects. */
  constructor(options: LifecycleOptions, pool: Pool<ActiveCall>, carryOut: () => void) {
    this.#options = options
    this.#pool = pool
    this.#carryOut = carryOut
  }

  async start(id: InstanceId, spec: FnSpec | undefined): Promise<void> {
    assert(spec !== undefined, 'the pool starts only what is defined')
    const running: Running = {
      id,
      name: this.#options.ids.next(),
      spec,
      instance: null,
      client: null,
      starting: new AbortController(),
      startedMs: this.#now(),
      readyMs: 0,
      isUnfit: false,
    }
    this.running.set(id, running)
    this.#event(running, { kind: 'starting' })
    const started = await this.#startWithDriver(running)
    const nowMs = this.#now()
    if (started instanceof FndError) {
      this.running.delete(id)
      this.#event(running, { kind: 'start-failed', error: started })
      if (running.starting.signal.aborted) this.#pool.gone(id, nowMs)
      else this.#pool.failed(id, started.code, started.detail, nowMs)
    } else {
      running.instance = started
      running.readyMs = nowMs
      const { headBytesMax, bodyBytesMax } = this.#options
      running.client = started.connect({ headBytesMax, bodyBytesMax })
      this.#event(running, { kind: 'ready', pid: started.pid, startMs: nowMs - running.startedMs })
      void this.#watch(running, started)
      if (running.starting.signal.aborted) void this.stop(id, 'draining')
      else this.#pool.ready(id, nowMs, canPause(started))
    }
    this.#carryOut()
  }

  /** An image may take minutes to come; others need not wait their turn behind it. */
  async #prepare({ id, spec }: Running, driver: Driver): Promise<void> {
    const fetching = (isFetching: boolean) => {
      this.#pool.fetching(id, isFetching, this.#now())
      this.#carryOut()
    }
    let isLong = false
    const timer = setTimeout(() => {
      isLong = true
      fetching(true)
    }, fetchingFromMs)
    try {
      await driver.prepare(spec)
    } finally {
      clearTimeout(timer)
    }
    // When it failed the pool hears of that alone, lest it starts one more in between.
    if (isLong) fetching(false)
  }

  /** Why a call waited in vain, where it was not for want of room. */
  awaited(spec: FnSpec): string | undefined {
    return this.#options.drivers.find(candidate => candidate.takes(spec.image))?.awaited?.(spec)
  }

  async #startWithDriver(running: Running): Promise<Instance | FndError> {
    const { spec, name, starting } = running
    const driver = this.#options.drivers.find(candidate => candidate.takes(spec.image))
    if (driver === undefined) {
      return new FndError('image-driver-missing', {
        detail: `'${spec.image}': no driver on this node runs such images`,
      })
    }
    try {
      if (this.#stopping.size > 0) {
        await Promise.race([Promise.all(this.#stopping), Bun.sleep(stopsWaitMs)])
      }
      await this.#prepare(running, driver)
      return await driver.start(spec, name, starting.signal)
    } catch (cause) {
      if (cause instanceof FndError) return cause
      throw cause
    }
  }

  /** Waits for the end of an instance, however it comes. */
  async #watch(running: Running, instance: Instance): Promise<void> {
    const exit = await instance.exited
    running.client?.close()
    this.running.delete(running.id)
    this.#pauses.forget(running.id)
    const reason = exit.outOfMemory ? 'out of memory' : (exit.signal ?? `exit code ${exit.code}`)
    this.#event(running, { kind: 'gone', reason })
    this.#pool.gone(running.id, this.#now())
    this.#carryOut()
  }

  async stop(id: InstanceId, why: string): Promise<void> {
    const running = this.running.get(id)
    if (running === undefined) return
    this.#event(running, { kind: 'stopping', why })
    if (running.instance === null) return running.starting.abort()
    const stop = this.#stopInstance(id, running.instance)
    this.#stopping.add(stop)
    await stop
    this.#stopping.delete(stop)
  }

  async #stopInstance(id: InstanceId, instance: Instance): Promise<void> {
    await this.#pauses.settled(id)
    await instance.stop(stopGraceMs)
  }

  async pause(id: InstanceId): Promise<void> {
    const running = this.running.get(id)
    // The instance may have ended since the pool decided; the pool has heard of that.
    if (running === undefined || running.instance === null) return
    const end = await this.#pauses.pause(id, running.instance)
    if (!this.running.has(id)) return
    if (!(end instanceof FndError)) return this.#event(running, { kind: 'paused' })
    this.#event(running, { kind: 'pause-failed', error: end })
    this.#pool.pauseFailed(id, this.#now())
    this.#carryOut()
  }

  async resume(id: InstanceId): Promise<void> {
    const running = this.running.get(id)
    if (running === undefined || running.instance === null) return
    const end = await this.#pauses.resume(id, running.instance)
    if (end === 'not-paused' || !this.running.has(id)) return
    if (end === 'done') {
      this.#event(running, { kind: 'resumed' })
      this.#pool.resumed(id, this.#now())
    } else {
      this.#event(running, { kind: 'resume-failed', error: end })
      this.#pool.resumeFailed(id, this.#now())
    }
    this.#carryOut()
  }

  #event(running: Running, event: InstanceNews): void {
    this.#options.instances.event({ instanceId: running.name, spec: running.spec, ...event })
  }

  #now(): number {
    return this.#options.clock.monotonicMs()
  }
}
