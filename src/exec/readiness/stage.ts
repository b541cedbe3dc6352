/** Decides how far a container has come that is not ready yet. Pure. */
import type { StartStage } from '../../model/services/waiting-start.ts'
import { hasSettled, type Observation } from './settled.ts'

export interface UnreadyStart extends Observation {
  readonly timeoutMs: number
  readonly isLikelyServer: boolean
  /** A port that the service names does not take clients yet. */
  readonly awaitsPort: boolean
}

/** Most servers are healthy this soon after they listen, which spares their clients an error. */
const healthWaitMsMax = 15_000
const stalledAfterMsMax = 60_000
const idleFromMs = 1000
/**
 * How long a container may take to install the program of its health check, once it listens or has
 * settled.
 */
const installMs = { withScript: 20_000, withoutScript: 2000 }

export function stageOf(start: UnreadyStart): StartStage {
  const { timeoutMs, ageMs, stableMs, idleMs, ports, awaitsPort } = start
  // A database that is busy with its init scripts gets longer, but its clients need some time too.
  const mayWaitForClient = ports.length > 0 || idleMs >= idleFromMs
  const limitMs = mayWaitForClient ? Math.min(stalledAfterMsMax, timeoutMs / 2) : timeoutMs * 0.75
  if (ageMs >= limitMs) return 'stalled'
  const hasHadTime = stableMs >= Math.min(healthWaitMsMax, timeoutMs / 3)
  return hasHadTime && !awaitsPort && listensOrHasSettled(start) ? 'started' : 'starting'
}

/** An entry script may install the program of a health check, as in `apk add curl && serve`. */
export function mayStillInstall(start: UnreadyStart, runsScript: boolean): boolean {
  const { ports, stableMs, idleMs } = start
  if (!runsScript) return !listensOrHasSettled(start) || stableMs < installMs.withoutScript
  return (
    idleMs < idleFromMs || stableMs < (ports.length > 0 ? installMs.withScript : stalledAfterMsMax)
  )
}

function listensOrHasSettled(start: UnreadyStart): boolean {
  const { isLikelyServer, ports } = start
  const expected = { formerPorts: [], isLikelyServer, hasHealthCommand: false, mustListen: false }
  return ports.length > 0 || hasSettled(expected, start)
}
