/** Warns if the members of a replica group cannot be kept on different nodes. */

import { countOf } from '../../base/format.ts'
import type { App, Fn } from '../../model/objects.ts'
import { replicaGroupsOf } from '../../model/services/replica-groups.ts'
import { isStopped } from '../../model/services/stopped.ts'
import { mountsVolume, volumeNameOf } from '../../model/volumes/volume-settings.ts'
import { notice } from '../../model/warnings/notices.ts'
import { isWritten, type Rule } from './rule.ts'

export const separateReplicas: Rule = ({ after, fns }, { state }) => {
  // A stop or a start writes each member too, and need not repeat the warnings.
  const changes = fns
    .filter(isWritten)
    .filter(one => isStopped(one.before?.fn) === isStopped(one.after.fn))
  const written = replicaGroupsOf(changes.map(change => change.after.wanted))
  if (after === undefined || written.size === 0) return []
  const groups = replicaGroupsOf(Array.from(after.fns.values(), ({ wanted }) => wanted))
  return [...written.keys()]
    .flatMap(group => obstaclesOf(after.app, group, groups.get(group) ?? [], state.nodes().length))
    .map(text => notice('replicas-share-node', `warning: ${text}`))
}

function obstaclesOf(app: App, group: string, members: readonly Fn[], nodeCount: number): string[] {
  const placed = members.filter(fn => mountsVolume(fn.annotations))
  const texts = members
    .filter(fn => !placed.includes(fn))
    .map(
      ({ name }) =>
        `${name} has neither a volume nor a private port, so it runs on any node, ` +
        `also beside the other members of the replica group ${group}`,
    )
  for (const [volume, users] of Map.groupBy(placed, fn => volumeNameOf({ app, fn }))) {
    if (users.length < 2) continue
    texts.push(
      `${users.map(({ name }) => name).join(' and ')} of the replica group ${group} share the ` +
        `volume ${volume}, and so one node; give each its own, and mount shared files read-only`,
    )
  }
  if (placed.length > nodeCount) {
    texts.push(
      `the replica group ${group} has more members than the cluster's ` +
        `${countOf(nodeCount, 'node')}, so some share a node; they spread when nodes join`,
    )
  }
  return texts
}
