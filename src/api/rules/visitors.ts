/** Says what a rollback means for visitors: it brings back a version's ports, but no triggers. */

import { hasPrivatePorts, opensAnyPort } from '../../model/network/private-ports.ts'
import { hasOpenInvoke } from '../../model/routing/open-invoke.ts'
import {
  httpPortOf,
  isHttpPortAlsoPrivate,
  refusesVisitors,
} from '../../model/services/visitors.ts'
import { notice } from '../../model/warnings/notices.ts'
import { forWrittenFns, isRollback, type Rule } from './rule.ts'

/** The rollback of an app brings triggers back too, and lists those itself. */
export const rolledBackPort: Rule = (transition, facts) =>
  transition.changesTriggers ? [] : portNotices(transition, facts)

const portNotices: Rule = forWrittenFns((change, { state }) => {
  const [old, { fn }] = [change.before?.fn, change.after]
  if (old === undefined || !isRollback(change) || !opensAnyPort(old)) return []
  const [trigger] = state.triggers({ appId: fn.appId, fnId: fn.id }, { after: '', limit: 1 })
  const needsTrigger = opensAnyPort(fn) || isHttpPortAlsoPrivate(fn)
  const isOpen = hasOpenInvoke(fn, state.clusterVersion())
  const opensInvoke = trigger === undefined && !needsTrigger && isOpen
  const refuses = refusesVisitors(fn, state.clusterVersion())
  if (refusesVisitors(old, state.clusterVersion()) === refuses && !opensInvoke) return []
  if (refuses) {
    const message = `warning: ${fn.name} becomes private, because this version has no port for visitors`
    return trigger ? [notice('service-stays-private', message)] : []
  }
  if (trigger === undefined && !opensInvoke) {
    const port = httpPortOf(fn)
    const what = port === undefined ? 'it' : `port ${port}`
    const message = `${fn.name} stays private, because it has no trigger; to publish ${what}, deploy it`
    return [notice('service-stays-private', message)]
  }
  const isCertain = opensAnyPort(fn) || !hasPrivatePorts(fn)
  const message =
    `warning: ${fn.name} becomes public at ${trigger ? 'its addresses' : `/invoke/${fn.id}`}` +
    (isCertain ? '' : ', if this version serves HTTP')
  return [notice('service-becomes-public', message)]
})
