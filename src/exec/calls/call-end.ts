/**
 * Finds out when the code of a failed call has stopped. A closed connection does not stop it, so
 * the only proof is the exit of its instance.
 */

import { type ErrorCode, FndError } from '../../base/errors.ts'
import { systemClock } from '../../base/time/clock.ts'
import { resolvesWithin, withTimeout } from '../../base/time/wait.ts'
import type { InstanceObserver } from '../observers.ts'
import type { InstanceId } from '../pool/pool.ts'
import type { ActiveCall } from './active-call.ts'
import { codeOf } from './call.ts'
import { nodeMemoryReason } from './interruption.ts'

/** `block`: the call timed out while the instance's event loop was blocked. */
export type SharedFault = 'crash' | 'block'

export interface CallEnd {
  /** Set if the instance failed with other calls too, so that any of them may be the cause. */
  readonly sharedFault?: SharedFault
}

/** How long to wait for an instance's exit status before its calls are failed. */
const exitStatusWaitMs = 250
const pollMs = 50
/** The time that cancelled code has to react to its abort signal, before its instance stops. */
const abortGraceMs = 1000

/** The error of a call that got no response. Why an instance died is known only after its exit. */
export async function errorOfFailure(call: ActiveCall, code: ErrorCode): Promise<FndError> {
  const exited = call.running?.instance?.exited.catch(() => undefined)
  const hasDied = code === 'function-died'
  const exit = hasDied ? await withTimeout(systemClock, exited, exitStatusWaitMs) : undefined
  // The kernel may have killed the instance before fnd noticed the memory shortage.
  if (exit?.nodeMemory !== undefined) call.interruption ??= nodeMemoryReason
  if (call.interruption !== undefined && hasDied) {
    return new FndError(code, { detail: `fnd interrupted the call, because ${call.interruption}` })
  }
  return new FndError(exit?.outOfMemory ? 'function-out-of-memory' : code)
}

/** `replace` asks the pool to stop an instance, and returns whether it will. */
export async function endOf(
  call: ActiveCall,
  observer: InstanceObserver,
  replace: (id: InstanceId) => boolean,
): Promise<CallEnd> {
  while (call.state === 'running') await Bun.sleep(pollMs)
  const { running, outcome } = call
  if (!running?.instance || outcome === 200 || outcome === 502) return {}
  const { exited, recheck } = running.instance
  if (call.interruption !== undefined) return exited.then(() => ({}))
  const exitsWithin = (ms: number) => resolvesWithin(systemClock, exited, ms)
  const hasDied = codeOf(outcome) === 'function-died'
  if (recheck !== undefined && call.isOverdue && !hasDied) {
    const about = { instanceId: running.name, spec: call.spec, callId: call.id }
    observer.event({ kind: 'overdue', ...about, isCancelled: call.isAbandoned })
  } else if (recheck !== undefined && running.spec.isIsolated !== true) {
    // A web service that closed the connection itself is done with the call.
    const hasCrashed = hasDied && (await exitsWithin(exitStatusWaitMs)) === true
    return hasCrashed && running.brokenCalls > 1 ? { sharedFault: 'crash' } : {}
  }
  if (outcome === 'client-gone') await exitsWithin(abortGraceMs)
  while (!replace(running.id)) await Bun.sleep(pollMs)
  running.isUnfit = true
  await exited
  if (hasDied && running.brokenCalls > 1) return { sharedFault: 'crash' }
  return outcome === 'timed-out' && running.hasBlockedSeveral ? { sharedFault: 'block' } : {}
}
