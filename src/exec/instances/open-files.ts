/** The limit on an instance's open files, and the search for instances that have reached it. */

import { isSystemError } from '../../linux/errors.ts'
import type { ActiveCall, RunningInstance } from '../calls/active-call.ts'
import type { StartSpec } from '../driver.ts'
import type { InstanceObserver } from '../observers.ts'
import { policyOf } from '../policy.ts'
import { extraCallsMax } from '../pool/overbooking.ts'
import { reachedFileLimit } from '../process/proc.ts'

/** The node's limit is meant for up to this many calls at a time. */
const baseConcurrency = 100
/** A call's connection, and room for those that it opens. */
const filesPerCall = 3.5
/** Elasticsearch does not start with fewer than 65,535, and MongoDB asks for 64,000. */
const databaseFiles = 65_536
/** An instance at its limit accepts no connection, so a call that takes this long is suspect. */
const suspectMs = 1000

/** The facts that determine an instance's limit of open files. */
export interface FileUse {
  /** Calls that the instance takes at a time. */
  readonly concurrency?: number | undefined
  readonly isDatabase?: boolean | undefined
}

export function openFilesMaxFor({ concurrency = 1, isDatabase }: FileUse, nodeMax: number): number {
  const forCalls = concurrency <= baseConcurrency ? 0 : Math.ceil(concurrency * filesPerCall)
  return Math.max(nodeMax, forCalls, isDatabase ? databaseFiles : 0)
}

/** The `FileUse` of a service's processes, which may get calls beyond their `concurrency`. */
export function fileUseOfService(spec: StartSpec): FileUse {
  return {
    concurrency: spec.concurrency + (spec.mayOverbook ? extraCallsMax : 0),
    isDatabase: policyOf(spec, spec.purpose).needsManyFiles,
  }
}

/** A call takes two of fnd's own files, and a third of them is left for everything else. */
export function extraCallsMaxFor(ownFilesMax: number): number {
  return Math.min(extraCallsMax, Math.floor(ownFilesMax / 3))
}

export class OpenFilesWatch {
  readonly #reported = new WeakSet<RunningInstance>()
  readonly #observer: InstanceObserver
  #checkedMs = 0

  constructor(observer: InstanceObserver) {
    this.#observer = observer
  }

  /** Reports each instance once. Counting files is slow, so a call triggers at most one count. */
  check(calls: readonly ActiveCall[], nowMs: number): void {
    const sinceMs = nowMs - this.#checkedMs
    this.#checkedMs = nowMs
    const suspects = new Set<RunningInstance>()
    for (const call of calls) {
      const { running } = call
      if (running === null || call.respondedMs > 0 || this.#reported.has(running)) continue
      const lateMs = call.phases(nowMs).runMs - suspectMs
      if (lateMs >= 0 && lateMs <= sinceMs) suspects.add(running)
    }
    for (const running of suspects) {
      const limit = limitReachedBy(running)
      if (limit === undefined) continue
      this.#reported.add(running)
      const { name: instanceId, spec } = running
      this.#observer.event({ kind: 'out-of-files', instanceId, spec, limit })
    }
  }
}

function limitReachedBy({ instance }: RunningInstance): number | undefined {
  try {
    return instance === null ? undefined : reachedFileLimit(instance.pid)
  } catch (cause) {
    // fnd itself may be out of descriptors.
    if (!isSystemError(cause)) throw cause
    return undefined
  }
}
