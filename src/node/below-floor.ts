/**
 * What a node serves while its cluster is below the floor: only what an operator needs to see which
 * members are missing, and to remove a dead one.
 */

import { errorResponseTo } from '../api/errors.ts'
import { FndError } from '../base/errors.ts'
import { systemClock } from '../base/time/clock.ts'
import { resolvesWithin } from '../base/time/wait.ts'
import type { UpgradeGate } from '../cluster/members/upgrade-gate.ts'
import type { Handler } from '../http/server/response.ts'
import { pathOf } from '../http/url.ts'

const servedPath =
  /^\/(?:healthz|readyz|version|metrics|fnd\/v1\/(?:probe|whoami|status|nodes(?:\/\d+)?))$/
/** A node that has just joined is below the floor for a moment, so requests wait this long. */
const holdMsMax = 3000

/** Returns `handler` itself at the floor, so that the usual start adds nothing to a call. */
export function refusingBelowFloor(gate: UpgradeGate, handler: Handler): Handler {
  if (!gate.isBelowFloor) return handler
  const reached = new Promise<void>(resolve => gate.whenAtFloor(resolve))
  const hold: Handler = async request => {
    if (await resolvesWithin(systemClock, reached, holdMsMax)) return handler(request)
    const code = gate.floorWarning === undefined ? 'catching-up' : 'upgrade-incomplete'
    return errorResponseTo(request, new FndError(code))
  }
  return request =>
    gate.isBelowFloor && !servedPath.test(pathOf(request.url)) ? hold(request) : handler(request)
}
