/** Decides which schedules run while a rollout keeps the old version serving. Pure. */

import type { Rollout } from '../deploys/rollout.ts'
import type { Fn } from '../objects.ts'
import { type Schedule, schedulesOf } from './schedule.ts'

/**
 * A schedule that a deploy adds or changes is meant for the new code, so it waits for the switch.
 * A removal or a pause harms no version, and takes effect at once.
 */
export function servedSchedules(fn: Fn, rollout: Rollout | undefined): Schedule[] {
  const stored = schedulesOf(fn.annotations)
  if (rollout === undefined) return stored
  const { version, image, annotations } = rollout.previous
  // A rollout that an older release began lacks the schedules that were added by hand since then.
  if (version === undefined && image === fn.image) return stored
  const old = schedulesOf(annotations)
  return stored.flatMap(({ name, paused }) => {
    const found = old.find(one => one.name === name)
    if (found === undefined) return []
    return found.paused === paused ? found : { ...found, paused: paused === true }
  })
}
