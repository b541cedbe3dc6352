/** Combines the changes of consecutive deploys, so that one rollback can undo them. Pure. */

import type { App, Trigger } from '../objects.ts'
import type { DeployChanges, RecordedChange, RecordedFn } from './record.ts'

type Strings = Readonly<Record<string, string>>
/** Takes an object as a later deploy found it back to before an earlier deploy. */
type Rewind<T> = (found: T, before: T, after: T) => T

/** `all` begins with the newest. Changes by hand between two deploys are left out. */
export function combineChanges(all: readonly DeployChanges[]): DeployChanges {
  const apps = all.flatMap(one => one.app ?? [])
  const fns = combine(
    all.flatMap(one => one.fns),
    one => one.fn.id,
    rewindFn,
  )
  const triggers = all.flatMap(one => one.triggers)
  return {
    app: combine(apps, one => one.id, rewindApp)[0],
    // A function that was removed and added again must give up its name before the former returns.
    fns: fns.toSorted((a, b) => Number(a.before !== undefined) - Number(b.before !== undefined)),
    triggers: combine(triggers, one => one.id, rewindTrigger),
  }
}

export function hasNewVersion(before: RecordedFn, after: RecordedFn): boolean {
  const keys = ['version', 'newestVersion', 'canaryPercent'] as const
  return keys.some(key => before[key] !== after[key])
}

function combine<T>(
  changes: readonly RecordedChange<T>[],
  idOf: (object: T) => string,
  rewind: Rewind<T>,
): RecordedChange<T>[] {
  const byId = new Map<string, RecordedChange<T>>()
  for (const { before, after } of changes) {
    const object = before ?? after
    if (object === undefined) continue
    const later = byId.get(idOf(object))
    const first = later?.before && before && after ? rewind(later.before, before, after) : before
    // The earliest record of a new function is the one that lists its secrets.
    const last = later?.after && !before ? { ...after, ...later.after } : later?.after
    byId.set(idOf(object), { before: first, after: later ? last : after })
  }
  return [...byId.values()].filter(({ before, after }) => before ?? after)
}

function rewindValue<T>(found: T, before: T, after: T): T {
  return found === after ? before : found
}

function rewindStrings(found: Strings, before: Strings, after: Strings): Strings {
  const keys = Object.keys({ ...before, ...found })
  const entries = keys.flatMap(key => {
    const at = (all: Strings) => (Object.hasOwn(all, key) ? all[key] : undefined)
    const value = rewindValue(at(found), at(before), at(after))
    return value === undefined ? [] : [[key, value]]
  })
  return Object.fromEntries(entries)
}

const rewindApp: Rewind<App> = (found, before, after) => ({
  ...found,
  config: rewindStrings(found.config, before.config, after.config),
  annotations: rewindStrings(found.annotations, before.annotations, after.annotations),
  syslogUrl: rewindValue(found.syslogUrl, before.syslogUrl, after.syslogUrl),
})

const rewindFn: Rewind<RecordedFn> = (found, before, after) => {
  const base = hasNewVersion(before, after) ? before : found
  const { annotations: own } = found.fn
  const annotations = rewindStrings(own, before.fn.annotations, after.fn.annotations)
  return { ...base, fn: { ...base.fn, annotations } }
}

const rewindTrigger: Rewind<Trigger> = (found, before, after) => ({
  ...found,
  name: rewindValue(found.name, before.name, after.name),
  source: rewindValue(found.source, before.source, after.source),
  annotations: rewindStrings(found.annotations, before.annotations, after.annotations),
})
