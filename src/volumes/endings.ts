/** Finds the instances and workers that a change ends, from the state that results. Pure. */

import type { Fn } from '../model/objects.ts'
import { givenCountsOf } from '../model/process-types.ts'
import { fnSettings } from '../model/settings.ts'
import { isStopped } from '../model/stopped.ts'
import { affectedBy } from '../rollout/affected.ts'
import { isKeptWarm } from '../rollout/kept.ts'
import type { Command } from '../store/state/commands.ts'
import { patchedFn } from '../store/state/kinds/fns.ts'
import type { RouteTable } from '../store/state/routes.ts'
import type { FnRoute } from '../store/state/state.ts'

type Routes = Pick<RouteTable, 'fnById' | 'fnsOfApp'>

export interface Ending {
  readonly route: FnRoute
  /** The function after the change, if the change alters it. */
  readonly after?: Fn | undefined
  /** The process types of which fewer will run. Undefined if all processes end. */
  readonly types?: readonly string[]
}

/** There is one for each function. */
export function endingsOf(routes: Routes, steps: readonly Command[]): Ending[] {
  const changes = steps.map(step => changedBy(routes, step))
  const afterOf = ({ fn }: FnRoute) => changes.findLast(one => one.fn?.id === fn.id)?.fn
  const replaced = new Set(steps.flatMap(step => replacedBy(routes, step)))
  const changed = changes.flatMap(({ old }) => (old && routes.fnById(old.id)) ?? [])
  return [...new Set([...replaced, ...changed])].flatMap((route): Ending | [] => {
    const after = afterOf(route)
    if (replaced.has(route) || isStopped(after)) return { route, after }
    const types = reducedTypes(route.fn, after ?? route.fn)
    return types.length === 0 ? [] : { route, after, types }
  })
}

/** The function that a step creates or changes, before and after it. */
export function changedBy(routes: Routes, step: Command): { old?: Fn; fn?: Fn } {
  if (step.type === 'fn.create') return { fn: step.fn }
  if (step.type !== 'fn.update' && step.type !== 'fn.deploy') return {}
  const old = routes.fnById(step.id)?.fn
  return old === undefined ? {} : { old, fn: patchedFn(old, step.patch) }
}

function replacedBy(routes: Routes, step: Command): FnRoute[] {
  if (step.type === 'app.delete') return routes.fnsOfApp(step.id)
  if (step.type === 'fn.delete' || step.type === 'fn.restart')
    return [routes.fnById(step.id) ?? []].flat()
  return step.type === 'fn.deploy' && (step.percent ?? 100) < 100 ? [] : affectedBy(step, routes)
}

function reducedTypes(before: Fn, after: Fn): string[] {
  const [old, now] = [givenCountsOf(before.annotations), givenCountsOf(after.annotations)]
  const workers = [...new Set([...old.keys(), ...now.keys()])].filter(
    type => (now.get(type) ?? 1) < (old.get(type) ?? 1),
  )
  const [was, is] = [instanceBoundsOf(before), instanceBoundsOf(after)]
  return is.kept < was.kept || is.max < was.max ? ['web', ...workers] : workers
}

/** An instance that is no longer kept ends as soon as it is idle. */
function instanceBoundsOf(fn: Fn): { kept: number; max: number } {
  const { instancesMin = 0, instancesMax = Infinity } = fnSettings(fn.annotations)
  return { kept: Math.max(instancesMin, Number(isKeptWarm(fn))), max: instancesMax }
}
