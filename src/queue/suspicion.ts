/**
 * Decides which attempts run in isolation. Pure. The evidence is the call's recorded attempts, so
 * every node and every leader decides alike, and the texts of these errors are part of the format.
 */
import { FndError } from '../base/errors.ts'
import type { SharedFault } from '../exec/calls/call-end.ts'
import type { FnSpec } from '../exec/driver.ts'
import type { CallRow } from '../store/queue/rows.ts'

/** What the call may have done to the other calls of its instance. */
export type Suspicion = SharedFault | 'hang' | undefined

/**
 * `instance`: the attempt gets an extra instance to itself. `exclusive`: there is no room for one,
 * so it runs while no other queued call of its function does on that node.
 */
export type Isolation = 'instance' | 'exclusive' | undefined

/** The error of running out of memory begins with this too. */
const crashed = new FndError('function-died').message
const timedOut = new FndError('call-timeout').message
const faultTexts: Readonly<Record<SharedFault, string>> = {
  crash: 'the instance crashed with several calls',
  block: 'the event loop was blocked with several calls',
}
const blocked = sharedFaultError('block', timedOut)

export function suspicionOf({ attempts }: Pick<CallRow, 'attempts'>): Suspicion {
  if (attempts.length === 0) return undefined
  if (attempts.some(({ error }) => error.startsWith(crashed))) return 'crash'
  if (attempts.some(({ error }) => error === blocked)) return 'block'
  return attempts.at(-1)?.error === timedOut ? 'hang' : undefined
}

/** The error of an attempt that is not counted. It keeps the cause first, for `suspicionOf`. */
export function sharedFaultError(fault: SharedFault, cause: string): string {
  return `${cause} (${faultTexts[fault]}; not counted)`
}

/**
 * Whether the attempt is not counted. Its record makes the call a suspect of that fault, and a
 * suspect's faults count. So this cannot loop.
 */
export function isExcused(fault: SharedFault, suspicion: Suspicion): boolean {
  return suspicion !== fault && suspicion !== 'crash'
}

/** `roomMb` is the memory that queued calls may use on the node. */
export function isolationOf(
  suspicion: Suspicion,
  spec: Pick<FnSpec, 'memoryMb' | 'instancesMin'> & { readonly isCapped: boolean },
  roomMb: number,
): Isolation {
  if (suspicion === undefined) return undefined
  const neededMb = (Math.max(1, spec.instancesMin) + 1) * spec.memoryMb
  if (!spec.isCapped && neededMb <= roomMb) return 'instance'
  // Calls that hang in turn would stop their function's queue for the sum of their timeouts.
  return suspicion === 'hang' ? undefined : 'exclusive'
}
