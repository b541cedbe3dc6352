/** Starts, pauses, resumes and stops instances for the runner, and reports back to the pool. */

import type { Clock } from '../base/clock.ts'
import { assert, FndError } from '../base/errors.ts'
import { asFndError } from '../base/faults.ts'
import type { IdSource } from '../base/ids.ts'
import type { ExchangeLimits } from '../http/client/exchange.ts'
import type { ActiveCall, RunningInstance } from './active-call.ts'
import type { Driver, FnSpec, Instance } from './driver.ts'
import type { InstanceEventBody, InstanceObserver } from './observers.ts'
import type { InstanceId, Pool } from './pool/pool.ts'
import { Stops } from './stops.ts'

export interface LifecycleOptions extends ExchangeLimits {
  readonly clock: Clock
  readonly ids: IdSource
  readonly drivers: readonly Driver[]
  readonly instances: InstanceObserver
}

/** A start that is not prepared after this time counts as fetching. */
const fetchingFromMs = 250

export class Lifecycle {
  readonly running = new Map<InstanceId, RunningInstance>()
  readonly #options: LifecycleOptions
  readonly #pool: Pool<ActiveCall>
  readonly #applyEffects: () => void
  readonly #pauses = new Pauses()
  readonly stops = new Stops()

  /** `applyEffects` is called whenever the pool may have new effects. */
  constructor(options: LifecycleOptions, pool: Pool<ActiveCall>, applyEffects: () => void) {
    this.#options = options
    this.#pool = pool
    this.#applyEffects = applyEffects
  }

  async start(id: InstanceId, spec: FnSpec | undefined): Promise<void> {
    assert(spec !== undefined, 'the pool starts only defined specs')
    const running: RunningInstance = {
      id,
      name: this.#options.ids.next(),
      spec,
      instance: null,
      client: null,
      starting: new AbortController(),
      startedMs: this.#now(),
      readyMs: 0,
      isUnfit: false,
      brokenCalls: 0,
      hasBlockedSeveral: false,
    }
    this.running.set(id, running)
    this.#emit(running, { kind: 'starting' })
    const started = await this.#startWithDriver(running)
    const nowMs = this.#now()
    if (started instanceof FndError) {
      this.running.delete(id)
      this.#emit(running, { kind: 'start-failed', error: started })
      if (running.starting.signal.aborted) this.#pool.gone(id, nowMs)
      else this.#pool.failed(id, started.code, started.detail, nowMs)
    } else {
      running.instance = started
      running.readyMs = nowMs
      const { headBytesMax, bodyBytesMax } = this.#options
      running.client = started.connect({ headBytesMax, bodyBytesMax })
      this.#emit(running, { kind: 'ready', pid: started.pid, startMs: nowMs - running.startedMs })
      void this.#watch(running, started)
      if (running.starting.signal.aborted) void this.stop(id, 'draining')
      else this.#pool.ready(id, nowMs, canPause(started))
    }
    this.#applyEffects()
  }

  /** A pull may take minutes, so a slow one stops counting against the limit of parallel starts. */
  async #prepare({ id, spec }: RunningInstance, driver: Driver): Promise<void> {
    const fetching = (isFetching: boolean) => {
      this.#pool.fetching(id, isFetching, this.#now())
      this.#applyEffects()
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
    // Skipped on failure: the pool would start another instance before it learns of the failure.
    if (isLong) fetching(false)
  }

  /** Describes the fetch that a timed-out call was waiting for, if there is one. */
  describeFetch(spec: FnSpec): string | undefined {
    return this.#options.drivers
      .find(candidate => candidate.takes(spec.image))
      ?.describeFetch?.(spec)
  }

  async #startWithDriver(running: RunningInstance): Promise<Instance | FndError> {
    const { spec, name, starting } = running
    const driver = this.#options.drivers.find(candidate => candidate.takes(spec.image))
    if (driver === undefined) {
      return new FndError('image-driver-missing', {
        detail: `'${spec.image}': no driver on this node runs such images`,
      })
    }
    try {
      await this.stops.makeWayFor(spec, this.#pool.memoryMbFree)
      await this.#prepare(running, driver)
      return await driver.start(spec, name, starting.signal)
    } catch (cause) {
      return asFndError(cause, { operation: 'instance start', app: spec.appName, fn: spec.fnName })
    }
  }

  /** Waits for an instance to exit, for whatever reason. */
  async #watch(running: RunningInstance, instance: Instance): Promise<void> {
    const exit = await instance.exited
    running.client?.close()
    this.running.delete(running.id)
    this.#pauses.forget(running.id)
    const reason = exit.outOfMemory ? 'out of memory' : (exit.signal ?? `exit code ${exit.code}`)
    this.#emit(running, { kind: 'gone', reason })
    this.#pool.gone(running.id, this.#now())
    this.#applyEffects()
  }

  /** `spec` is the function's current one, if its limits may have changed since the start. */
  async stop(id: InstanceId, why: string, spec?: FnSpec): Promise<void> {
    const running = this.running.get(id)
    if (running === undefined) return
    this.#emit(running, { kind: 'stopping', why })
    if (running.instance === null) return running.starting.abort()
    await this.stops.stop({
      running,
      instance: running.instance,
      spec: spec ?? running.spec,
      settled: this.#pauses.settled(id),
      onCutOff: cutOff => this.#emit(running, { kind: 'cut-off', cutOff }),
    })
  }

  async pause(id: InstanceId): Promise<void> {
    const running = this.running.get(id)
    // The instance may have exited since the pool decided; the pool already knows that.
    if (running === undefined || running.instance === null) return
    const result = await this.#pauses.pause(id, running.instance)
    if (!this.running.has(id)) return
    if (!(result instanceof FndError)) return this.#emit(running, { kind: 'paused' })
    this.#emit(running, { kind: 'pause-failed', error: result })
    this.#pool.pauseFailed(id, this.#now())
    this.#applyEffects()
  }

  async resume(id: InstanceId): Promise<void> {
    const running = this.running.get(id)
    if (running === undefined || running.instance === null) return
    const result = await this.#pauses.resume(id, running.instance)
    if (result === 'not-paused' || !this.running.has(id)) return
    if (result === 'done') {
      this.#emit(running, { kind: 'resumed' })
      this.#pool.resumed(id, this.#now())
    } else {
      this.#emit(running, { kind: 'resume-failed', error: result })
      this.#pool.resumeFailed(id, this.#now())
    }
    this.#applyEffects()
  }

  #emit(running: RunningInstance, event: InstanceEventBody): void {
    this.#options.instances.event({ instanceId: running.name, spec: running.spec, ...event })
  }

  #now(): number {
    return this.#options.clock.monotonicMs()
  }
}

/** `not-paused`: the preceding pause failed, which was reported to its caller. */
type PauseResult = 'done' | 'not-paused' | FndError

function canPause(instance: Instance): boolean {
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
    if (cause instanceof FndError) return cause
    throw cause
  }
}
