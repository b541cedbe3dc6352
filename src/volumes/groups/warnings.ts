/** What `fnd status` says of the volumes of replica groups. */

import { shellWord } from '../../base/shell-word.ts'
import { replicaGroupOf } from '../../model/services/replica-groups.ts'
import { volumeNameOf } from '../../model/volumes/volume-settings.ts'
import type { Warning } from '../../model/warnings/health.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { VolumeView } from '../view.ts'

export function replaceHint(name: string): string {
  return `repair its node, or give the member an empty volume: fnd volumes replace ${shellWord(name)}`
}

/** The warnings are marked `expected`, because a group must be able to run on a single machine. */
export function sharingWarnings(view: VolumeView, routes: Iterable<FnRoute>): Warning[] {
  const members = [...routes].flatMap(route => {
    const group = replicaGroupOf(route.fn.annotations)
    const volume = group && view.get(volumeNameOf(route))
    return volume ? { name: route.fn.name, path: `${route.app.name}/${group}`, volume } : []
  })
  const byNode = Map.groupBy(members, ({ path, volume }) => `${path} ${volume.home}`)
  return [...byNode.values()].flatMap((together): Warning[] => {
    const [first, second] = together
    if (first === undefined || second === undefined) return []
    const names = together.map(({ name }) => name).sort()
    const failure = together.find(({ volume }) => volume.failure)?.volume.failure
    const message =
      `${names.join(' and ')} of the replica group ${first.path} share ` +
      `${view.nodeText(first.volume.home)}, and would be lost together` +
      (failure ? `; ${failure}` : '')
    const hint =
      new Set(together.map(({ volume }) => volume)).size < together.length
        ? 'they share a volume too; give each member its own'
        : 'add nodes; fnd moves one member at a time to a free node, while all members are up'
    return [{ code: 'replicas-share-node', subject: first.path, message, hint, expected: true }]
  })
}
