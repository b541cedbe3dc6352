/**
 * Remembers how the instances of each function have started and ended on this node. The pool knows
 * only the present, in which a service that dies every few seconds mostly looks healthy. Pure.
 */

import { FndError } from '../base/errors.ts'
import type { FnFigures } from '../cluster/instances.ts'
import type { InstanceEvent } from '../exec/observers.ts'
import { CrashTracker, extend, type Series, stableMs } from '../exec/start/crashes.ts'
import type { Failures, InstanceReport } from './report.ts'

/** The current version, the previous one, and some canaries. */
const versionsMax = 12

interface Instance {
  readonly key: string
  phase: 'starting' | 'ready' | 'stopping'
  sinceMs: number
  outage?: Series | undefined
  failedCheck?: Series | undefined
}

interface Version {
  /** A start has been ended for the node's memory since the last one that succeeded. */
  wasTooLarge?: boolean
  failedStarts?: Series | undefined
  readonly crashes: CrashTracker
}

export class InstanceHistory {
  readonly #instances = new Map<string, Instance>()
  /** By the key of the spec. The one that was used last comes last. */
  readonly #versions = new Map<string, Version>()
  #failedStarts: Series | undefined
  #endedMs: number | undefined
  #lastCrash: { readonly atMs: number; readonly afterMs: number } | undefined
  #restarts = 0
  #lastExit: { readonly reason: string; readonly atMs: number } | undefined
  /** The last start of any version failed, or its instance crashed. */
  hasFailed = false

  record(event: InstanceEvent, nowMs: number): void {
    const { instanceId: id, spec, kind } = event
    if (kind === 'starting') {
      this.#instances.set(id, { key: spec.key, phase: 'starting', sinceMs: nowMs })
      return
    }
    if (kind === 'finished') return void this.#instances.delete(id)
    const instance = this.#instances.get(id)
    if (kind === 'gone' || kind === 'start-failed') this.#instances.delete(id)
    // How an instance ends after fnd has asked it to says nothing about the service.
    if (instance === undefined || instance.phase === 'stopping') return
    const version = this.#versionOf(instance.key)
    if (kind === 'ready') {
      Object.assign(instance, { phase: 'ready', sinceMs: nowMs })
      version.wasTooLarge = false
      this.#forgetFailedStarts(version)
    } else if (kind === 'start-failed' && event.error.code !== 'volume-busy') {
      this.#recordFailedStart(version, event.error, nowMs)
    } else if (kind === 'outage') {
      instance.outage = event.reason ? extend(undefined, event.reason, nowMs) : undefined
    } else if (kind === 'unhealthy') {
      instance.failedCheck = event.reason ? extend(undefined, event.reason, nowMs) : undefined
      // The instances that were to replace this one have failed for a cause that is now gone.
      if (!event.reason) this.#forgetFailedStarts(version)
    } else if (kind === 'stopping') {
      if (instance.phase === 'ready') this.#endedMs = nowMs
      version.crashes.recordStop(nowMs - instance.sinceMs)
      instance.phase = 'stopping'
      if (event.why === 'unfit') this.#countRestart('fnd replaced it after a failure', nowMs)
    } else if (kind === 'gone') {
      const { reason, isFailure } = event
      const ranMs = nowMs - instance.sinceMs
      version.crashes.record({ reason, ranMs, isFailure }, nowMs)
      this.#lastCrash = { atMs: nowMs, afterMs: ranMs }
      this.#endedMs = nowMs
      this.hasFailed = true
      this.#countRestart(event.reason, nowMs)
    }
  }

  /** Counts a trial start as the first start of the spec with this key. */
  recordFailedTrial(key: string, error: FndError, nowMs: number): void {
    this.#recordFailedStart(this.#versionOf(key), error, nowMs)
  }

  /** Counts the ends that no deploy, command or idle timeout has asked for. */
  restarts(nowMs: number): Pick<FnFigures, 'restarts' | 'lastExit'> {
    const last = this.#lastExit
    const lastExit = last && { reason: last.reason, ageMs: nowMs - last.atMs }
    return { restarts: this.#restarts, lastExit }
  }

  #forgetFailedStarts(version: Version): void {
    version.failedStarts = undefined
    this.#failedStarts = undefined
    this.hasFailed = false
  }

  #countRestart(reason: string, atMs: number): void {
    this.#restarts += 1
    this.#lastExit = { reason, atMs }
  }

  #recordFailedStart(version: Version, error: FndError, nowMs: number): void {
    // The node has only now learnt its size. Workers may make way, or another node may take it.
    if (error.failure?.cause === 'node-memory' && !version.wasTooLarge) {
      version.wasTooLarge = true
      return
    }
    version.failedStarts = extend(version.failedStarts, reasonOf(error), nowMs)
    this.#failedStarts = extend(this.#failedStarts, reasonOf(error), nowMs)
    this.hasFailed = true
  }

  /**
   * Earlier failures must not be taken for the result of a start that somebody has asked for. Those
   * of `keptKey` stay, because its instances go on running.
   */
  forgetFailures(keptKey?: string): void {
    for (const key of this.#versions.keys()) if (key !== keptKey) this.#versions.delete(key)
    this.#failedStarts = undefined
  }

  report(key: string, nowMs: number): InstanceReport {
    const own = [...this.#instances.values()].filter(one => one.key === key)
    const agesIn = (phase: Instance['phase']) =>
      own.filter(one => one.phase === phase).map(({ sinceMs }) => nowMs - sinceMs)
    const upMs = agesIn('ready')
    const { failedStarts, crashes } = this.#versions.get(key) ?? {}
    const crash = this.#lastCrash
    return {
      upMs,
      outages: own.flatMap(one => (one.phase === 'ready' && withAges(one.outage, nowMs)) || []),
      unhealthy: own.flatMap(
        one => (one.phase === 'ready' && withAges(one.failedCheck, nowMs)) || [],
      ),
      startingMs: agesIn('starting')[0],
      alive: this.#instances.size,
      endedAgeMs: this.#endedMs === undefined ? undefined : nowMs - this.#endedMs,
      failedStarts: withAges(failedStarts, nowMs),
      anyFailedStarts: withAges(this.#failedStarts, nowMs),
      crashes: withAges(crashes?.current(upMs, nowMs), nowMs),
      crashedAfterMs: crash && nowMs - crash.atMs < stableMs ? crash.afterMs : undefined,
    }
  }

  #versionOf(key: string): Version {
    const version = this.#versions.get(key) ?? { crashes: new CrashTracker() }
    this.#versions.delete(key)
    this.#versions.set(key, version)
    const [oldest = ''] = this.#versions.keys()
    if (this.#versions.size > versionsMax) this.#versions.delete(oldest)
    return version
  }
}

/** An error's detail may be the app's output, which must not reach a warning or the webhook. */
function reasonOf({ failure, code }: FndError): string {
  return failure?.reason ?? new FndError(code).message
}

function withAges(series: Series | undefined, nowMs: number): Failures | undefined {
  if (series === undefined) return undefined
  const { count, reason, firstMs, lastMs } = series
  return { count, reason, firstAgeMs: nowMs - firstMs, lastAgeMs: nowMs - lastMs }
}
