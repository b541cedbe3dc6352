/** Finds what a change does to the files of functions, before it is proposed. */

import { FndError } from '../base/errors.ts'
import type { Fn } from '../model/objects.ts'
import { hasVolume, volumeNameOf, volumeSettings } from '../model/volume-settings.ts'
import type { Store } from '../store/replica.ts'
import type { Command } from '../store/state/commands.ts'
import { patchedFn } from '../store/state/kinds/fns.ts'
import type { FnRoute } from '../store/state/state.ts'

export interface ReviewDeps {
  readonly store: Store
}

/** Returns notices for the author. Rejects with `FndError` if a volume forbids the change. */
export async function reviewChange({ store }: ReviewDeps, command: Command): Promise<string[]> {
  const steps = command.type === 'batch' ? command.commands : [command]
  return steps.flatMap(step => reviewStep(store, step))
}

function reviewStep({ routes }: Store, step: Command): string[] {
  if (step.type === 'app.delete') return routes.fnsOfApp(step.id).flatMap(one => keptNotices(one))
  const route = step.type.startsWith('fn.') && 'id' in step && routes.fnById(String(step.id))
  if (!route) return []
  if (step.type === 'fn.delete') return keptNotices(route)
  const fn =
    step.type === 'fn.update' || step.type === 'fn.deploy'
      ? patchedFn(route.fn, step.patch)
      : route.fn
  const isSplit =
    (step.type === 'fn.deploy' && (step.percent ?? 100) < 100) ||
    (step.type === 'fn.traffic' && step.shares.some(({ percent }) => percent % 100 !== 0))
  if (isSplit && hasVolume({ ...route, fn })) throw new FndError('volume-one-version')
  return keptNotices(route, fn)
}

function keptNotices(route: FnRoute, after?: Fn): string[] {
  if (!hasVolume(route)) return []
  const name = volumeNameOf(route)
  const { paths } = volumeSettings(after?.annotations)
  return volumeSettings(route.fn.annotations)
    .paths.filter(path => !paths.includes(path))
    .map(
      path =>
        `note: the volume ${path} of ${name} is no longer mounted, and its data is kept; ` +
        `to delete it: fnd volumes rm ${name} ${path}`,
    )
}
