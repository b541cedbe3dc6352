/** The runner's observers of calls and instances. */

import type { ErrorCode, FndError } from '../base/errors.ts'
import { contained } from '../base/faults.ts'
import type { ActiveCall } from './calls/active-call.ts'
import type { CallOutcome } from './calls/call.ts'
import type { FnSpec, PortChoice } from './driver.ts'

/** Observes each call. It runs on the invoke path, so it has to be cheap. */
export interface CallObserver {
  queued(spec: FnSpec): void
  placed(call: ActiveCall): void
  /** Undoes `placed`: the call waits again. */
  recalled?(call: ActiveCall): void
  /** The call never got a slot. */
  refused(call: ActiveCall, code: ErrorCode): void
  /** The call released its slot; its response may have begun long before. */
  released(call: ActiveCall, outcome: CallOutcome): void
}

/** Passes each event to both observers. */
export function bothObservers(first: CallObserver, second: CallObserver): CallObserver {
  return {
    queued(spec) {
      first.queued(spec)
      second.queued(spec)
    },
    placed(call) {
      first.placed(call)
      second.placed(call)
    },
    recalled(call) {
      first.recalled?.(call)
      second.recalled?.(call)
    },
    refused(call, code) {
      first.refused(call, code)
      second.refused(call, code)
    },
    released(call, outcome) {
      first.released(call, outcome)
      second.released(call, outcome)
    },
  }
}

/** A bug in an observer, such as a metric or a log, must not fail the call that it observes. */
export function containedObservers(
  calls: CallObserver,
  instances: InstanceObserver,
): { calls: CallObserver; instances: InstanceObserver } {
  const unit = { operation: 'observing calls' }
  return {
    calls: {
      queued: contained(unit, spec => calls.queued(spec)),
      placed: contained(unit, call => calls.placed(call)),
      recalled: contained(unit, call => calls.recalled?.(call)),
      refused: contained(unit, (call, code) => calls.refused(call, code)),
      released: contained(unit, (call, outcome) => calls.released(call, outcome)),
    },
    instances: {
      begin: contained(unit, (id, fnId, callId) => instances.begin(id, fnId, callId)),
      end: contained(unit, (id, callId) => instances.end(id, callId)),
      event: contained(unit, event => instances.event(event)),
    },
  }
}

/** Observes instances. Their output belongs to the call that is between `begin` and `end`. */
export interface InstanceObserver {
  begin(instanceId: string, fnId: string, callId: string): void
  end(instanceId: string, callId: string): void
  event(event: InstanceEvent): void
}

/** A stop ended before the instance had finished. */
export interface CutOff {
  /** Unfinished `waitUntil` tasks; 0 if the instance was killed after SIGTERM. */
  readonly tasks: number
  readonly afterMs: number
  /** `limit`: the instance had all of its time. The other values say why it had less. */
  readonly cause: 'limit' | 'memory' | 'shutdown'
}

export type InstanceEvent = {
  readonly instanceId: string
  readonly spec: FnSpec
} & (
  | { readonly kind: 'starting' }
  | {
      readonly kind: 'ready'
      readonly pid: number
      readonly startMs: number
      readonly status?: number | undefined
      readonly portChoice?: PortChoice | undefined
    }
  | { readonly kind: 'waiting'; readonly request: string }
  /** `isCancelled`: fnd has stopped the instance, so the error says nothing about its version. */
  | { readonly kind: 'start-failed'; readonly error: FndError; readonly isCancelled?: boolean }
  /** See `CheckOwner.reportOutage`. */
  | { readonly kind: 'outage'; readonly reason: string | undefined }
  /** See `CheckOwner.keepServing`. */
  | { readonly kind: 'unhealthy'; readonly reason: string | undefined }
  | { readonly kind: 'paused' }
  | { readonly kind: 'pause-failed'; readonly error: FndError }
  | { readonly kind: 'resumed' }
  | { readonly kind: 'resume-failed'; readonly error: FndError }
  | { readonly kind: 'stopping'; readonly why: string }
  | { readonly kind: 'cut-off'; readonly cutOff: CutOff }
  | { readonly kind: 'overdue'; readonly callId: string; readonly isCancelled: boolean }
  | { readonly kind: 'interrupted'; readonly callId: string; readonly reason: string }
  | { readonly kind: 'call-stopped'; readonly callId: string; readonly reason: string }
  | { readonly kind: 'out-of-files'; readonly limit: number }
  /** Takes the place of `start-failed` or `gone`. `isLast`: all its replicas have finished too. */
  | { readonly kind: 'finished'; readonly isLast: boolean }
  | {
      readonly kind: 'gone'
      readonly reason: string
      readonly isFailure: boolean
      readonly output?: string | undefined
    }
)

/** An event without the fields that identify its instance. */
export type InstanceEventBody = DistributiveOmit<InstanceEvent, 'instanceId' | 'spec'>
type DistributiveOmit<T, K extends PropertyKey> = T extends unknown ? Omit<T, K> : never
