/** Claims the mounted files that a change turns into volumes, before their containers stop. */

import * as is from '../../base/shape.ts'
import { operationalError } from '../../cluster/files/kind.ts'
import { inBody } from '../../cluster/link/formats.ts'
import { PeerMethod } from '../../cluster/link/peer-method.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import type { FnSpec } from '../../exec/driver.ts'
import type { ExecParts } from '../../exec/parts.ts'
import { served } from '../../model/deploys/rollout.ts'
import { filesSetting } from '../../model/images/mounted-files.ts'
import { volumeSettings } from '../../model/volumes/volume-settings.ts'
import type { FnRoute } from '../../store/state/state.ts'

/** The mount points of the named volumes that a function is going to have. */
export type PlannedMounts = is.Infer<typeof isPlannedMounts>
const isPlannedMounts = is.object({ fnId: is.text, targets: is.array(is.text) })

export type ClaimUploads = (planned: readonly PlannedMounts[]) => Promise<void>

const claimMethod = new PeerMethod('volume.claim-uploads', {
  request: inBody(is.array(isPlannedMounts)),
  response: inBody(is.boolean),
  timeoutMs: 10_000,
})

/**
 * A deploy claims the files in its first step, because a service may crash when an earlier step
 * restarts its database. A node that misses the request claims them when it learns of the service's
 * rollout.
 */
export function shareUploadClaims(cluster: ClusterParts, exec: ExecParts): ClaimUploads {
  const routeOf = (fnId: string) => cluster.store.routes.fnById(fnId)
  const gather = claimMethod.share(cluster, async planned => {
    for (const { fnId, targets } of planned) await claimHere(exec, routeOf(fnId), targets)
    return true
  })
  return async planned => {
    const changed = planned.filter(one => newTargetsOf(routeOf(one.fnId), one.targets).length > 0)
    if (changed.length > 0) await gather(changed)
  }
}

/** The `targets` at which the serving version has no volume, and so may have an upload. */
export function newTargetsOf(route: FnRoute | undefined, targets: readonly string[]): string[] {
  const annotations = route && served(route).fn.annotations
  if (annotations === undefined || !(filesSetting in annotations)) return []
  const { mounts } = volumeSettings(annotations)
  return targets.filter(target => !mounts.some(one => one.target === target))
}

/** Returns the specs of this node's containers whose files are claimed. Rejects with `FndError`. */
export async function claimHere(
  { docker, specs }: ExecParts,
  route: FnRoute | undefined,
  targets: readonly string[],
): Promise<FnSpec[]> {
  const added = newTargetsOf(route, targets)
  if (route === undefined || added.length === 0) return []
  return docker.driver.uploads
    .claimUploads(specs.of(route), added)
    .catch(cause => Promise.reject(operationalError(cause, 'volume-failed')))
}

/** The writable uploads of the serving version that become one of these volumes. */
export function takenUploadsOf(
  { store }: Pick<ClusterParts, 'store'>,
  route: FnRoute,
  targets: readonly string[],
): string[] {
  const added = newTargetsOf(route, targets)
  if (added.length === 0) return []
  const hash: string = JSON.parse(served(route).fn.annotations[filesSetting] ?? '""')
  const manifest = store.bundles.get(hash)?.manifest
  const mounts = manifest?.kind === 'files' ? manifest.mounts : []
  return added.filter(target => mounts.some(one => one.target === target && !one.isReadOnly))
}
