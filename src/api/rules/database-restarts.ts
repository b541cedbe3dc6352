/** Finds the databases that a change restarts. A database is a service with a private port. */

import { instanceIdentityOf } from '../../model/deploys/rollout.ts'
import { type Notice, notice } from '../../model/notices.ts'
import { hasTcpPorts } from '../../model/private-ports.ts'
import { isLikelyDatabase } from '../../model/services/order.ts'
import { isStopped } from '../../model/services/stopped.ts'
import { replacesInstances } from '../../rollout/affected.ts'
import type { Command } from '../../store/state/commands.ts'
import type { FnChange, Transition } from '../../store/state/transition.ts'

export function databaseRestarts(transition: Transition): Notice[] {
  return transition.fns.flatMap(change => {
    const { before, after, steps } = change
    if (!before || !after) return []
    // With `any-port` it may as well be an app with uploads, whose every deploy must not ask.
    const isDeployed = steps.some(changesVersion)
    if (!hasTcpPorts(before.fn) && (isDeployed || !isLikelyDatabase(before.fn))) return []
    if (isStopped(before.fn) || isStopped(after.fn) || !replacesInstances(change)) return []
    // A restart needs no warning if the user has asked for one.
    if (steps.some(({ type }) => type === 'fn.restart')) return []
    const reason = reasonOf(transition, change)
    const noun = hasTcpPorts(before.fn) ? 'database' : 'stateful service'
    const text = `note: this restarts the ${noun} ${before.app.name}/${before.fn.name}`
    return reason === undefined ? [] : notice('database-restarts', `${text}, because ${reason}`)
  })
}

/** A deploy with an empty patch only changes secrets. */
function changesVersion(step: Command): boolean {
  return step.type === 'fn.deploy' ? Object.keys(step.patch).length > 0 : step.type === 'fn.traffic'
}

/** Undefined if the change leaves everything as it is, as enabling Redis a second time does. */
function reasonOf(app: Transition, { before, after, steps }: FnChange): string | undefined {
  if (!before || !after || !app.before || !app.after) return undefined
  const changesSecrets = (fnId: string): boolean =>
    steps.some(({ type }) => type === 'secrets.update') &&
    !Bun.deepEquals(app.before?.secretsOf(fnId), app.after?.secretsOf(fnId))
  const identity = instanceIdentityOf(before)
  if (instanceIdentityOf(after) !== identity) {
    if (instanceIdentityOf({ app: before.app, fn: after.fn }) !== identity)
      return 'its code, settings or config change'
    if (before.app.syslogUrl !== after.app.syslogUrl) return "the app's syslog URL changes"
    return sharedReason('config')
  }
  if (changesSecrets(before.fn.id)) return 'its secrets change'
  if (changesSecrets('')) return sharedReason('secrets')
  const rotatesRedis = app.before.hasRedis() && steps.some(({ type }) => type === 'redis.rotate')
  if (rotatesRedis || app.before.hasRedis() !== app.after.hasRedis())
    return "every service gets the app's REDIS_URL"
  return before.rollout && 'its unfinished rollout begins again'
}

function sharedReason(kind: 'config' | 'secrets'): string {
  return `every service gets the app's ${kind}; to avoid that, set variables on a service`
}
