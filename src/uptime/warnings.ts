/** Presents the states of services as warnings of `fnd status`. Pure. */

import {
  type GroupState,
  groupStatesOf,
  isCovered,
  primariesText,
} from '../model/services/group-states.ts'
import { isTrouble, notPassedText, serviceName, serviceText } from '../model/services/state.ts'
import type { Warning } from '../model/warnings/health.ts'
import type { WireService } from '../wire/services.ts'

export function serviceWarnings(services: readonly WireService[]): Warning[] {
  return [
    ...groupStatesOf(services).flatMap(primaryWarnings),
    ...services
      .filter(one => one.replica_group && isStarting(one) && isCovered(one, services))
      .map(startingWarning),
    ...services.filter(isTrouble).map(one => ({ ...warningOf(one), subject: serviceName(one) })),
  ]
}

/**
 * A member that never passes its health command counts as down, but each of its starts takes
 * minutes, and the next one follows at once.
 */
function isStarting({ state, is_settled: isSettled, reason }: WireService): boolean {
  if (state !== 'down') return state === 'starting'
  return !isSettled || reason.includes(notPassedText)
}

/** This warning changes the exit code, which a script awaits before it upgrades the next node. */
function startingWarning(one: WireService): Warning {
  const hint = 'its replica group lacks it meanwhile, so wait before you restart the next node'
  // The reason of a member that is down is in its warning `service-down`.
  const message = isTrouble(one) ? `${one.function} has not become ready` : serviceText(one)
  return { code: 'replica-starting', subject: one.function, message, hint }
}

/** A group of which no member is up was stopped, is starting, or has its members' warnings. */
function primaryWarnings({ path, members, missing, primaries }: GroupState): Warning[] {
  if (primaries === undefined || primaries.length === 1 || missing.length === members.length)
    return []
  const message = `the replica group ${path} has ${primariesText(primaries)}, so its name refuses new connections`
  const hint = `exactly one member must respond to its primary check with 200; see why with: fnd logs ${path.split('/')[0]}`
  return [{ code: 'primary-unavailable', subject: path, message, hint, expected: true }]
}

/** One app's trouble must not stop a script that upgrades the nodes. */
function warningOf(one: WireService): Warning {
  return { code: codeOf(one), message: serviceText(one), hint: one.hint ?? '', expected: true }
}

function codeOf({ type, state }: WireService): Warning['code'] {
  if (type === 'web' && state === 'waiting') return 'instances-missing'
  if (type === 'web' || state === 'down') return 'service-down'
  return state === 'crashing' ? 'process-crashing' : 'process-unplaced'
}
