/** Decides whether a command has broken a service that worked before it. Pure. */
import { shellWord } from '../../base/shell-word.ts'
import { isCovered } from '../../model/services/group-states.ts'
import { isNotReadyStatus } from '../../model/services/start-failure.ts'
import { isOneOffType, isTrouble, serviceName, serviceText } from '../../model/services/state.ts'
import type { WireService } from '../../wire/services.ts'

export interface Regression {
  readonly service: WireService
  readonly text: string
  readonly hint: string
  /** How long after the change the service may take to recover. */
  readonly graceMs: number
  /** The service counts as crashing, but runs at the moment. */
  readonly mayBeOver?: boolean
}

export interface Comparison {
  readonly before: readonly WireService[]
  /** The functions that the command has started or restarted. */
  readonly changedIds: readonly string[]
  /** How long the command has taken, and so how long a database may have been away. */
  readonly tookMs: number
}

const errorGraceMs = 10_000
const notReadyGraceMs = 60_000
/** A start ends by itself, and this only bounds the wait if its node hangs. */
const startGraceMs = 900_000
/** The pause before a restart grows with the time for which a process has crashed, up to this. */
const restartPauseMsMax = 60_000

export function findRegressions(
  { before, changedIds, tookMs }: Comparison,
  services: readonly WireService[],
): Regression[] {
  return services.flatMap(service => {
    const old = before.find(one => keyOf(one) === keyOf(service))
    if (old === undefined || isExcused(service, services)) return []
    const hint = service.hint ?? `read its output with: fnd logs ${shellWord(service.function)}`
    const error = checkErrorOf(old, service)
    if (error !== undefined) {
      const graceMs = isNotReadyStatus(service.check?.status ?? 0) ? notReadyGraceMs : errorGraceMs
      return { service, text: error, hint, graceMs }
    }
    const wasBroken = isTrouble(old) || old.state === 'starting' || old.state === 'unknown'
    const isChanged = changedIds.includes(service.fn_id)
    // A start that follows no crash has another cause, such as a node that stops or drains.
    if (!isChanged && service.state === 'starting' && !/\bexited with\b/.test(service.reason))
      return []
    const didWork = isChanged ? !wasBroken : old.state === 'up'
    if (!didWork || (service.is_settled && !isTrouble(service))) return []
    const troubleMs = errorGraceMs + Math.min(tookMs, restartPauseMsMax)
    const graceMs = isTrouble(service) ? troubleMs : startGraceMs
    const mayBeOver = service.state === 'crashing' && service.running >= Math.max(service.wanted, 1)
    return { service, text: serviceText(service), hint, graceMs, mayBeOver }
  })
}

export function keyOf({ fn_id, type }: WireService): string {
  return `${fn_id} ${type}`
}

/** A worker that waits for memory starts by itself, and a replica group can spare a member. */
function isExcused(service: WireService, all: readonly WireService[]): boolean {
  const { state, type, exits_at_once: exitsAtOnce } = service
  if (exitsAtOnce || isOneOffType(type) || isCovered(service, all)) return true
  return ['waiting', 'stopping', 'stopped', 'unknown'].includes(state)
}

function checkErrorOf({ check: old }: WireService, service: WireService): string | undefined {
  const { check } = service
  if (check === undefined || old?.path !== check.path) return undefined
  if (hasFailed(old.status) || !hasFailed(check.status)) return undefined
  return `${describeCheck(service)}; before this command, the status was ${old.status}`
}

function hasFailed(status: number): boolean {
  return status === 0 || status >= 500
}

export function describeCheck(service: WireService): string {
  const { path, status } = service.check ?? {}
  return status
    ? `${serviceName(service)} responds to GET ${path} with ${status}`
    : `${serviceName(service)} does not respond to GET ${path}`
}
