/**
 * Finds out when the code of a failed call has stopped. A closed connection does not stop it, so
 * the only proof is the exit of its instance.
 */
import type { ActiveCall } from './active-call.ts'
import { codeOf } from './call.ts'
import type { InstanceId } from './pool/pool.ts'

export interface CallEnd {
  /** Its instance died with other calls too, so any of them may be the cause. */
  readonly isSharedCrash: boolean
}

/** How long to wait for an instance's exit status before its calls are failed. */
export const exitStatusWaitMs = 250
const pollMs = 50

/** `replace` asks the pool to stop an instance, and returns whether it will. */
export async function endOf(
  call: ActiveCall,
  replace: (id: InstanceId) => boolean,
): Promise<CallEnd> {
  while (call.state === 'running') await Bun.sleep(pollMs)
  const { running, outcome } = call
  if (!running?.instance || outcome === 200 || outcome === 502) return { isSharedCrash: false }
  const { exited, recheck } = running.instance
  const exitsWithin = (ms: number) => Promise.race([exited.then(() => true), Bun.sleep(ms)])
  const hasDied = codeOf(outcome) === 'function-died'
  // A web service holds files and sessions, which are worth more than this proof.
  if (recheck !== undefined && running.spec.isIsolated !== true) {
    const hasCrashed = hasDied && (await exitsWithin(exitStatusWaitMs)) === true
    return { isSharedCrash: hasCrashed && running.brokenCalls > 1 }
  }
  while (!replace(running.id)) await Bun.sleep(pollMs)
  running.isUnfit = true
  await exited
  return { isSharedCrash: hasDied && running.brokenCalls > 1 }
}
