/** Calls that fnd cuts short. Each reason completes a sentence that ends in "because". */
import { systemClock } from '../../base/time/clock.ts'
import { pollUntil } from '../../base/time/wait.ts'
import { stopTimeoutMsOf } from '../../model/settings/settings.ts'
import type { InstanceObserver } from '../observers.ts'
import type { ActiveCall } from './active-call.ts'

export const nodeMemoryReason = 'its node had no memory left'

/** A response that is still flowing after this time is taken for a stream. */
const lastBytesMs = 1000

/** Records why the instances of these calls are about to be stopped. */
export function markInterrupted(
  calls: readonly ActiveCall[],
  reason: string,
  observer: InstanceObserver,
): void {
  for (const call of calls) {
    const { running, spec, id: callId } = call
    // A call that is over its time limit has already failed by itself.
    if (running === null || call.isOverdue || call.interruption !== undefined) continue
    call.interruption = reason
    // Streams always end by interruption, and there may be thousands, so they get no event.
    if (isStreaming(call)) continue
    observer.event({ kind: 'interrupted', instanceId: running.name, spec, callId, reason })
  }
}

/** Notes in the log of a function's call that its instance is stopped, although it may be busy. */
export function reportStop(call: ActiveCall, observer: InstanceObserver): void {
  const { running, spec, id: callId, outcome } = call
  // The record of a queued call says what became of it, and a session's requests do no work.
  const { attempt, pin } = call.request
  if (running === null || attempt !== undefined || pin?.kind === 'session') return
  if (outcome !== 'timed-out' && outcome !== 'client-gone') return
  const reason =
    outcome === 'timed-out' ? 'has exceeded its timeout' : 'has lost its caller during the request'
  observer.event({ kind: 'call-stopped', instanceId: running.name, spec, callId, reason })
}

/**
 * Waits for the running calls of instances that must stop for their volume. All other calls of the
 * function wait meanwhile. So streams and long polls get hardly any time, and queued calls, which
 * can run again, get only the stop timeout.
 */
export async function waitBeforeEviction(calls: () => readonly ActiveCall[]): Promise<void> {
  const spec = calls()[0]?.spec
  if (spec === undefined) return
  const waitFor = (isAwaited: (call: ActiveCall) => boolean, timeoutMs: number) =>
    pollUntil(systemClock, () => !calls().some(isAwaited), { pollMs: 5, timeoutMs })
  await Promise.all([
    waitFor(call => !isQueued(call) && !isStreaming(call), spec.timeoutMs),
    waitFor(isQueued, stopTimeoutMsOf(spec)),
  ])
  await waitFor(() => true, lastBytesMs)
}

export function cutOff(call: ActiveCall): void {
  if (isStreaming(call)) call.deadlineMs = 0
  else call.exchange?.abort('closed')
}

function isQueued(call: ActiveCall): boolean {
  return call.request.attempt !== undefined
}

function isStreaming(call: ActiveCall): boolean {
  if (call.runsWithoutCaller) return false
  return !isQueued(call) && (call.respondedMs > 0 || call.request.pin?.kind === 'session')
}
