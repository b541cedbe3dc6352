/** Warns when `allow-from` comes to name a missing app, since whoever creates that is admitted. */

import { appNetworkOf } from '../../model/network/app-network.ts'
import { type Notice, notice } from '../../model/warnings/notices.ts'
import type { Transition } from '../../store/state/transition.ts'
import type { AdminRequest } from '../access/admin-request.ts'
import type { Facts } from './rule.ts'

const all = { after: '', limit: 2 ** 31 - 1 }

/** Unlike other rules it looks at other apps, of which a token for one app must learn nothing. */
export function allowedApps(
  { before, after }: Transition,
  { state }: Facts,
  author: Pick<AdminRequest, 'sees'>,
): Notice[] {
  if (after === undefined) {
    if (before === undefined) return []
    const { name } = before.app
    return state
      .apps({}, all)
      .filter(app => app.name !== name && author.sees(app.name))
      .filter(app => appNetworkOf(app).allowFrom.includes(name))
      .map(app => warningOf(app.name, name))
  }
  const known = [after.app.name, ...(before ? appNetworkOf(before.app).allowFrom : [])]
  const added = appNetworkOf(after.app).allowFrom.filter(
    name => !known.includes(name) && author.sees(name),
  )
  if (added.length === 0) return []
  // A lookup by name would refuse the change if that app is damaged.
  const existing = new Set(state.apps({}, all).map(app => app.name))
  return added.filter(name => !existing.has(name)).map(name => warningOf(after.app.name, name))
}

function warningOf(app: string, missing: string): Notice {
  return notice(
    'allowed-app-missing',
    `warning: ${app} allows connections from the app ${missing}, which does not exist; ` +
      'an app that is created with that name will be admitted',
  )
}
