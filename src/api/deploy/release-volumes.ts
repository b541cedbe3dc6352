/**
 * A release command must migrate the files that the running version has written, and that version
 * serves again afterwards. So it gets a new volume first, in a rollout of its own.
 */

import { FndError } from '../../base/errors.ts'
import { systemClock } from '../../base/time/clock.ts'
import { pollUntil } from '../../base/time/wait.ts'
import type { Fn } from '../../model/objects.ts'
import {
  joinPaths,
  pathsAnnotation,
  pathsOutside,
  volumeSettings,
} from '../../model/volumes/volume-settings.ts'
import { rolloutMsMax } from '../../rollout/decide.ts'
import { findOutsideFiles, type OutsideFilesDeps } from '../../volumes/outside/outside-files.ts'
import type { AdminRequest } from '../access/admin-request.ts'

/** `fn` is the function as the deploy would leave it. Rejects with `FndError`. */
export async function addVolumeBeforeRelease(
  deps: OutsideFilesDeps,
  adminRequest: AdminRequest,
  fn: Fn,
): Promise<void> {
  const current = () => deps.cluster.store.routes.fnById(fn.id)
  if (current() === undefined) return
  const before = volumeSettings(current()?.fn.annotations).paths
  const added = pathsOutside(volumeSettings(fn.annotations).paths, before)
  const outsideFiles = await findOutsideFiles(deps, { fnId: fn.id, paths: added })
  if (outsideFiles.length === 0) return
  const written = added.filter(path => outsideFiles.some(one => one.path === path))
  const patch = { annotations: pathsAnnotation(joinPaths(before, written)) }
  const outcome = await adminRequest.propose({
    type: 'fn.update',
    id: fn.id,
    atMs: Date.now(),
    patch,
  })
  if (!outcome.ok) throw new FndError(outcome.code)
  // A failed rollout does not stop the deploy, whose code may be the cure.
  const hasEnded = () => {
    const rollout = current()?.rollout
    return rollout === undefined || rollout.failure !== undefined
  }
  await pollUntil(systemClock, hasEnded, { pollMs: 50, timeoutMs: rolloutMsMax })
  if (!hasEnded()) throw new FndError('volume-busy')
}
