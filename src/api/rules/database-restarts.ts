/** Finds the databases that a change restarts. A database is a service with a private port. */

import { instanceIdentityOf, served } from '../../model/deploys/rollout.ts'
import { hasTcpPorts } from '../../model/network/private-ports.ts'
import { isLikelyDatabase } from '../../model/services/order.ts'
import { isStopped } from '../../model/services/stopped.ts'
import { type Notice, notice } from '../../model/warnings/notices.ts'
import { replacesInstances } from '../../rollout/affected.ts'
import type { Command } from '../../store/state/commands.ts'
import { identityOfSealed } from '../../store/state/kinds/secrets/sealed.ts'
import type { FnChange, Transition } from '../../store/state/transition.ts'
import type { Facts } from './rule.ts'

export function databaseRestarts(transition: Transition, facts: Facts): Notice[] {
  return transition.fns.flatMap(change => {
    const { before, after, steps } = change
    if (!before || !after) return []
    // With `any-port` it may as well be an app with uploads, whose every deploy must not ask.
    const isDeployed = steps.some(changesVersion)
    if (!hasTcpPorts(before.fn) && (isDeployed || !isLikelyDatabase(before.fn))) return []
    if (isStopped(before.fn) || isStopped(after.fn) || !replacesInstances(change)) return []
    // A restart needs no warning if the user has asked for one.
    if (steps.some(({ type }) => type === 'fn.restart')) return []
    if (undoesFailedChange(transition, change, facts)) return []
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

/** After a failed rollout the former version runs, so a return to it replaces no instance. */
function undoesFailedChange(app: Transition, change: FnChange, { state }: Facts): boolean {
  const { before, after, steps } = change
  if (!before?.rollout?.failure || !after || steps.some(({ type }) => type.startsWith('redis.')))
    return false
  const { id, appId } = before.fn
  const { previous } = before.rollout
  const redis = state.redisApp(appId)
  const runningSecrets = state.previousSecrets(id).map(({ sealed }) => sealed)
  const wantedSecrets = ['', id].flatMap(scope => [...(app.after?.secretsOf(scope).values() ?? [])])
  const identitiesOf = (secrets: string[]): string => secrets.map(identityOfSealed).sort().join()
  return (
    instanceIdentityOf(served(before)) === instanceIdentityOf({ ...after, fn: after.wanted }) &&
    identitiesOf(runningSecrets) === identitiesOf(wantedSecrets) &&
    previous.redis === (redis && identityOfSealed(redis.sealed)) &&
    previous.restarts === state.restarts(id)
  )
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
