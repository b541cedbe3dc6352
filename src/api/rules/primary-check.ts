/** Warns if the name of a replica group cannot lead to its primary. */

import { hasPrivatePorts } from '../../model/network/private-ports.ts'
import { ownerOfName } from '../../model/services/group-names.ts'
import { primaryCheckOf, replicaGroupsOf } from '../../model/services/replica-groups.ts'
import { type Notice, notice } from '../../model/warnings/notices.ts'
import { isWritten, type Rule } from './rule.ts'

export const reachablePrimary: Rule = ({ after, fns }) => {
  const written = new Set(fns.filter(isWritten).map(change => change.after.wanted.id))
  if (after === undefined || written.size === 0) return []
  const all = Array.from(after.fns.values(), ({ wanted }) => wanted)
  const checked = all.filter(fn => primaryCheckOf(fn.annotations) !== undefined)
  const notices: Notice[] = []
  for (const [group, members] of replicaGroupsOf(checked)) {
    for (const { name } of members.filter(fn => written.has(fn.id) && !hasPrivatePorts(fn))) {
      const message =
        `warning: the name ${group} cannot lead to ${name}, which has no private port; ` +
        'list the ports of its clients in tcp'
      notices.push(notice('service-name-unresolved', message))
    }
    const owner = ownerOfName(group, all)
    if (owner === undefined || ![owner, ...members].some(({ id }) => written.has(id))) continue
    const message =
      `warning: the name ${group} belongs to the service ${owner.name}, so it does not lead to ` +
      `the primary of the replica group ${group}; remove that service, or rename one of the two`
    notices.push(notice('service-name-clash', message))
  }
  return notices
}
