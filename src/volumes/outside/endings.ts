/** Finds the instances and workers that a change ends, from the state that results. Pure. */

import { instanceCountOf } from '../../model/network/private-ports.ts'
import type { Fn } from '../../model/objects.ts'
import { keepsContainer } from '../../model/services/kept-container.ts'
import { givenCountsOf } from '../../model/services/process-types.ts'
import { isStopped } from '../../model/services/stopped.ts'
import { fnSettings } from '../../model/settings/settings.ts'
import { changesDefinition, replacesInstances } from '../../rollout/affected.ts'
import { isKeptWarm } from '../../rollout/kept.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { FnChange } from '../../store/state/transition.ts'

export interface Ending {
  readonly route: FnRoute
  /** The function after the change, if the change alters it. */
  readonly after?: Fn | undefined
  /** The process types of which fewer will run. Undefined if all processes end. */
  readonly types?: readonly string[]
}

export function endingsOf(changes: readonly FnChange[]): Ending[] {
  return changes.flatMap((change): Ending | [] => {
    const { before: route, after: state, steps } = change
    if (route === undefined) return []
    if (state !== undefined && keepsContainer(route.fn)) {
      // A kept container loses its files only when it is replaced, even if it is not running.
      const isKept = keepsContainer(state.fn) && !changesDefinition(change)
      if (isKept && instanceCountOf(state.fn) >= instanceCountOf(route.fn)) return []
      return { route, after: state.fn }
    }
    if (state === undefined || steps.some(({ type }) => type === 'fn.restart')) return { route }
    // A canary starts beside the instances that run.
    const isReplaced = replacesInstances(change) && state.wanted === state.fn
    const after = state.fn === route.fn ? undefined : state.fn
    if (isReplaced || isStopped(after)) return { route, after }
    const types = reducedTypes(route.fn, state.fn)
    return types.length === 0 ? [] : { route, after, types }
  })
}

function reducedTypes(before: Fn, after: Fn): string[] {
  const [old, now] = [givenCountsOf(before.annotations), givenCountsOf(after.annotations)]
  const workers = [...new Set([...old.keys(), ...now.keys()])].filter(
    type => (now.get(type) ?? 1) < (old.get(type) ?? 1),
  )
  const [was, is] = [instanceBoundsOf(before), instanceBoundsOf(after)]
  return is.kept < was.kept || is.max < was.max ? ['web', ...workers] : workers
}

/** `kept` counts the always-on instances. Any other instance ends as soon as it is idle. */
function instanceBoundsOf(fn: Fn): { kept: number; max: number } {
  const { instancesMin = 0, instancesMax = Infinity } = fnSettings(fn.annotations)
  return { kept: Math.max(instancesMin, Number(isKeptWarm(fn))), max: instancesMax }
}
