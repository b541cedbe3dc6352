/** Compares the schedules that are stored with those of the version that serves in a rollout. */
import { parseExact, stringifyExact } from '../../../../base/parse/json-text.ts'
import type { Annotations, Fn } from '../../../../model/objects.ts'
import { sortedMap } from '../../rows.ts'

const prefix = 'fnd.io/schedule.'
const declaredKey = 'fnd-deploy/schedules'

/** The schedules that an update has added or changed. A pause does not count as a change. */
export function changedSchedules(before: Annotations, after: Annotations): [string, string][] {
  return Object.entries(after).filter(([key, text]) => isChangedSchedule(key, before[key], text))
}

/** The schedules of a deploy that never served would otherwise start on the old code. */
export function withoutWaitingSchedules(fn: Fn, served: Annotations): Fn {
  const entries = Object.entries(fn.annotations).flatMap(([key, text]): [string, string][] => {
    const old = served[key]
    if (!isChangedSchedule(key, old, text)) return [[key, text]]
    return old === undefined ? [] : [[key, withPauseOf(old, text)]]
  })
  return { ...fn, annotations: sortedMap(entries) }
}

/** Brings back the schedules that a deploy which never served has dropped from its project. */
export function withDroppedSchedules(fn: Fn, served: Annotations): Fn {
  const declared = declaredIn(fn.annotations)
  const dropped = declaredIn(served)
    .filter(name => !declared.includes(name))
    .map(name => prefix + name)
    .filter(key => !(key in fn.annotations))
  if (dropped.length === 0) return fn
  const keys = [...dropped, declaredKey]
  const restored = Object.fromEntries(Object.entries(served).filter(([key]) => keys.includes(key)))
  return { ...fn, annotations: sortedMap(Object.entries({ ...fn.annotations, ...restored })) }
}

/** Like the keys above, this is not shared with live code, because old entries are replayed. */
function declaredIn(annotations: Annotations): string[] {
  const names = parseExact(annotations[declaredKey] ?? '""')
  return typeof names === 'string' ? names.split(',') : []
}

function isChangedSchedule(key: string, before: string | undefined, after: string): boolean {
  if (!key.startsWith(prefix)) return false
  return before === undefined || withPauseOf(before, after) !== withPauseOf(after, after)
}

/** Returns the schedule `text`, paused if and only if `other` is. */
function withPauseOf(text: string, other: string): string {
  const { paused: _, ...fields } = Object(parseExact(text))
  const isPaused = Object(parseExact(other)).paused === true
  return stringifyExact(isPaused ? { ...fields, paused: true } : fields)
}
