/** Decides which schedules run while a rollout keeps the old version serving. Pure. */

import type { Rollout } from '../deploys/rollout.ts'
import type { Fn } from '../objects.ts'
import { declaredNamesOf, declaredSchedulesKey } from './declared.ts'
import { type Schedule, schedulesOf } from './schedule.ts'

/**
 * A schedule that a deploy adds or changes is meant for the new code, so it waits for the switch.
 * A removal or a pause harms no version, and takes effect at once. But while a new schedule waits,
 * those that the project has dropped go on, because it may be one of them under a new name.
 */
export function servedSchedules(fn: Fn, rollout: Rollout | undefined): Schedule[] {
  const stored = schedulesOf(fn.annotations)
  if (rollout === undefined) return stored
  const { version, image, annotations } = rollout.previous
  // A rollout that an older release began lacks the schedules that were added by hand since then.
  if (version === undefined && image === fn.image) return stored
  const old = schedulesOf(annotations)
  const kept = stored.flatMap(({ name, paused }) => {
    const found = old.find(one => one.name === name)
    if (found === undefined) return []
    return found.paused === paused ? found : { ...found, paused: paused === true }
  })
  const isWaiting = stored.some(one => !one.paused && !old.some(({ name }) => name === one.name))
  if (!isWaiting) return kept
  const declared = declaredNamesOf(fn.annotations, declaredSchedulesKey)
  const dropped = declaredNamesOf(annotations, declaredSchedulesKey).filter(
    name => !declared.includes(name) && !stored.some(one => one.name === name),
  )
  return [...kept, ...old.filter(({ name }) => dropped.includes(name))]
}
