/** Finds the schedules and triggers that a project has made and no longer names. Pure. */

import type { Annotations, Fn, Trigger } from '../../model/objects.ts'
import { droppedMarker } from '../../model/releases/release.ts'
import {
  declaredNamesOf,
  declaredSchedulesKey,
  declaredTriggersKey,
} from '../../model/schedules/declared.ts'
import {
  type ScheduleFields,
  scheduleFrom,
  schedulePrefix,
  schedulesOf,
} from '../../model/schedules/schedule.ts'
import type { ProjectFn } from '../../wire/deploys.ts'
import { triggerNameOf } from './default-trigger.ts'

/** Extends the request so that it removes the schedules that are gone from the project. */
export function withoutDroppedSchedules(wanted: ProjectFn, old: Fn | undefined): ProjectFn {
  if (wanted.declared_schedules === undefined || old === undefined) return wanted
  const names =
    declaredSchedulesKey in old.annotations
      ? declaredNamesOf(old.annotations, declaredSchedulesKey)
      : renamedSchedules(wanted, old)
  const blanks = names.map(name => [schedulePrefix + name, ''])
  return { ...wanted, annotations: { ...Object.fromEntries(blanks), ...wanted.annotations } }
}

/**
 * Without a record, as after an upgrade, only a schedule that a new one repeats exactly is known to
 * be replaced.
 */
function renamedSchedules(wanted: ProjectFn, old: Fn): string[] {
  const { declared_schedules: names = [], annotations = {} } = wanted
  const callOf = (fields: ScheduleFields) => ({ ...scheduleFrom('', fields), paused: undefined })
  const added = names
    .map(name => schedulePrefix + name)
    .filter(key => !(key in old.annotations))
    .map(key => callOf(Object(annotations[key])))
  return schedulesOf(old.annotations)
    .filter(stored => added.some(one => Bun.deepEquals(one, callOf(stored))))
    .map(({ name }) => name)
}

/** The patch for a function that is gone from the project, but stays until `--prune`. */
export function declaredRemovalsOf({ annotations }: Fn): Annotations | undefined {
  const keys = declaredNamesOf(annotations, declaredSchedulesKey)
    .map(name => schedulePrefix + name)
    .concat(declaredSchedulesKey, declaredTriggersKey)
    .filter(key => key in annotations)
  return keys.length === 0 ? undefined : Object.fromEntries(keys.map(key => [key, '""']))
}

export function isDeclared({ name }: Trigger, { annotations }: Fn): boolean {
  return declaredNamesOf(annotations, declaredTriggersKey).includes(name)
}

/**
 * Whether the trigger goes unless the request names it. A project that lists no triggers still
 * means its default one.
 */
export function isReplaceable(trigger: Trigger, fn: Fn, wanted: ProjectFn): boolean {
  if (!wanted.declares_triggers) return false
  if (wanted.triggers === undefined && trigger.name === triggerNameOf(fn)) return false
  return isDeclared(trigger, fn)
}

/** The patch that records what the request declares. Undefined if the record is up to date. */
export function declarationsOf(
  fn: Fn,
  wanted: ProjectFn,
  planned: readonly Trigger[],
): Annotations | undefined {
  const names = planned.map(({ name }) => name)
  const earlier = declaredNamesOf(fn.annotations, declaredTriggersKey)
  // A trigger of another name that serves as the default one was added by hand.
  const triggers = wanted.triggers
    ? names
    : [...names, ...earlier].filter(name => name === triggerNameOf(fn))
  const lists = {
    [declaredSchedulesKey]: wanted.declared_schedules,
    [declaredTriggersKey]: wanted.declares_triggers ? triggers : undefined,
    [droppedMarker]: [],
  }
  const changed = Object.entries(lists).flatMap(([key, list]) => {
    const text = list && JSON.stringify([...new Set(list)].sort().join())
    return text === undefined || text === (fn.annotations[key] ?? '""') ? [] : [[key, text]]
  })
  return changed.length === 0 ? undefined : Object.fromEntries(changed)
}
