/** Restarts the running services whose mounted files have changed since their start. */

import { FndError } from '../../base/errors.ts'
import * as is from '../../base/shape.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import { runsOnce } from '../../model/images/service.ts'
import type { RestartRequest } from '../../model/named-volumes/wanted-files.ts'
import type { Fn } from '../../model/objects.ts'
import { isFinished } from '../../model/services/finished.ts'
import { isStopped } from '../../model/services/stopped.ts'
import type { Command } from '../../store/state/commands.ts'

export type ChangedService = is.Infer<typeof isChangedService>
export const isChangedService = is.object({
  fnId: is.text,
  /** False if the files have changed back to those that the service started with. */
  differs: is.boolean,
  /** Absent if the home runs 0.9.0, which restarts nothing. */
  isRestarted: is.optional(is.boolean),
})

export function isDue(request: RestartRequest, fn: Fn, differs: boolean): boolean {
  // A one-off command may be all that uses the volume for such a service.
  if (runsOnce(fn) || isStopped(fn) || isFinished(fn)) return false
  return (request.services?.includes(fn.name) ?? true) && (differs || !request.onlyIfDifferent)
}

/** Resolves when their rollouts have begun. Rejects with `FndError`. */
export async function restartServices(
  { state, clock }: Pick<ClusterParts, 'state' | 'clock'>,
  fns: readonly Fn[],
): Promise<void> {
  if (fns.length === 0) return
  const [fnIds, atMs] = [fns.map(({ id }) => id), clock.nowMs()]
  const commands = fnIds.map(id => ({ type: 'fn.restart', id, atMs, stopsFirst: false }))
  const rollout = { id: crypto.randomUUID(), atMs, fnIds }
  const outcome = await state.propose({ type: 'batch', commands, rollout } as Command)
  if (!outcome.ok) throw new FndError(outcome.code)
}
