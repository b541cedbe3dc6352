/** Ends a call that met a bug, at whatever step it was. Its slot is freed by the pool's repair. */

import type { FndError } from '../../base/errors.ts'
import { contain } from '../../base/faults.ts'
import type { Clock } from '../../base/time/clock.ts'
import { unitOf } from '../instances/lifecycle.ts'
import type { CallObserver, InstanceObserver } from '../observers.ts'
import type { ActiveCall } from './active-call.ts'
import type { CallList } from './call-list.ts'

interface DropDeps {
  readonly clock: Clock
  readonly list: CallList
  readonly calls: CallObserver
  readonly instances: InstanceObserver
}

export function dropCall(call: ActiveCall, error: FndError, deps: DropDeps): void {
  const { clock, list, calls, instances } = deps
  const unit = unitOf('call', call.spec)
  const { running, state } = call
  const nowMs = clock.monotonicMs()
  const wasRefused = running === null && call.respondedMs > 0
  call.isDropped = true
  call.respondedMs ||= nowMs
  list.delete(call)
  if (running !== null && state === 'running') {
    call.finish(nowMs)
    call.outcome = 'garbage'
    instances.end(running.name, call.id)
    calls.released(call, call.outcome)
  } else if (running === null && !wasRefused) calls.refused(call, error.code)
  if (!call.isAnswered) contain(unit, () => call.request.onFailure(call, error))
  // The connection may be in the middle of delivering the response.
  queueMicrotask(() => contain(unit, () => call.exchange?.abort('closed')))
}
