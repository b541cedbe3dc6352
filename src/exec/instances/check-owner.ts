/** Connects the checks of a running instance to the pool and to the instance's calls. */
import { type Clock, systemClock } from '../../base/time/clock.ts'
import { pollUntil } from '../../base/time/wait.ts'
import type { ActiveCall, RunningInstance } from '../calls/active-call.ts'
import type { FnSpec, TcpPorts } from '../driver.ts'
import type { InstanceEventBody } from '../observers.ts'
import { mayRunTwice } from '../policy.ts'
import type { Pool } from '../pool/pool.ts'
import type { CallActivity, CheckKind, CheckOwner } from '../readiness/liveness.ts'

export interface CheckOwnerOptions {
  /** Waits for the requests that an instance has got through its private ports. */
  readonly finishRequests?: (spec: FnSpec, tcp: TcpPorts, overdue: AbortSignal) => Promise<void>
  /** See `CheckOwner.lastPassOfServiceMs`. */
  readonly lastPassOfServiceMs?: (spec: FnSpec, kind: CheckKind) => Promise<number>
  readonly clock: Clock
}

interface CheckOwnerDeps {
  readonly options: CheckOwnerOptions
  readonly pool: Pick<Pool<ActiveCall>, 'cordon' | 'setFailing'>
  readonly owner: {
    changePool(change: () => void, spec?: FnSpec): void
    calls(): readonly ActiveCall[]
    specOf(key: string): FnSpec | undefined
  }
  readonly overdue: AbortSignal
  isRunning(): boolean
  emit(event: InstanceEventBody): void
}

const finishPollMs = 100

export function checkOwnerOf(running: RunningInstance, deps: CheckOwnerDeps): CheckOwner {
  const { options, pool, owner, emit } = deps
  const { id, spec } = running
  const nowMs = (): number => options.clock.monotonicMs()
  return {
    activity: () => activityOf(running, owner.calls(), nowMs()),
    async finishCalls() {
      const { instance } = running
      if (instance === null) return
      running.isUnfit = true
      owner.changePool(() => pool.cordon(id, nowMs()), spec)
      const isIdle = () => !owner.calls().some(call => call.slot === id)
      await pollUntil(systemClock, isIdle, { pollMs: finishPollMs })
      if (instance.tcp !== undefined && deps.isRunning())
        await options.finishRequests?.(spec, instance.tcp, deps.overdue)
    },
    reportOutage: reason => emit({ kind: 'outage', reason }),
    mayRunTwice: () => mayRunTwice(owner.specOf(spec.key) ?? spec),
    recordCheck(kind, passedMs) {
      running.passedMs = { ...running.passedMs, [kind]: passedMs }
    },
    lastPassOfServiceMs: async kind => options.lastPassOfServiceMs?.(spec, kind) ?? -Infinity,
    keepServing(kind, ownReason) {
      running.failedChecks = { ...running.failedChecks, [kind]: ownReason }
      const reason = Object.values(running.failedChecks).find(Boolean)
      emit({ kind: 'unhealthy', reason })
      owner.changePool(() => pool.setFailing(id, reason !== undefined, nowMs()), spec)
    },
  }
}

/**
 * When one of the instances last passed a check of this kind, which its start includes. An instance
 * that has failed since does not count. Without any, the result is `-Infinity`.
 */
export function lastPassMsOf(instances: Iterable<RunningInstance>, kind: CheckKind): number {
  let lastMs = -Infinity
  for (const { instance, isUnfit, isStopping, passedMs, readyMs } of instances) {
    if (instance === null || isUnfit || isStopping) continue
    lastMs = Math.max(lastMs, passedMs?.[kind] ?? readyMs)
  }
  return lastMs
}

function activityOf(
  running: RunningInstance,
  calls: readonly ActiveCall[],
  nowMs: number,
): CallActivity {
  let oldestCallMs: number | undefined
  const streamsMs: number[] = []
  for (const call of calls) {
    // A WebSocket has no timeout, so it would excuse a server that hangs for ever.
    if (call.running !== running || call.isOverdue || call.webSocket === 'open') continue
    if (call.isStream && call.respondedMs > 0) streamsMs.push(nowMs - call.respondedMs)
    else oldestCallMs = Math.max(oldestCallMs ?? 0, call.phases(nowMs).runMs)
  }
  const { servedMs } = running
  return {
    oldestCallMs,
    streamsMs,
    sinceResponseMs: servedMs === undefined ? undefined : nowMs - servedMs,
  }
}
