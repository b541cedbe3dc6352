/**
 * The settings that decide whether a service's code starts and counts as healthy. A version keeps
 * its own, but unlike its content, a change of them alone makes no new version.
 */
import type { Annotations, Fn } from '../../../../model/objects.ts'
import { sortedMap } from '../../rows.ts'

/** Before this command version, all versions of a function shared them. */
export const startSettingsSince = 8

// This decides what applying a command does: changing it needs a new command version.
const keys: readonly string[] = ['fnd.io/health-path', 'fnd.io/runtime', 'fnd.io/start-timeout']

export function startSettingsOf({ annotations }: Pick<Fn, 'annotations'>): Annotations {
  return sortedMap(Object.entries(annotations).filter(([key]) => keys.includes(key)))
}

/** Without `settings`, the function keeps those that it has. */
export function withStartSettings(fn: Fn, settings: Annotations | undefined): Fn {
  if (settings === undefined) return fn
  const others = Object.entries(fn.annotations).filter(([key]) => !keys.includes(key))
  return { ...fn, annotations: sortedMap([...others, ...Object.entries(settings)]) }
}

/** Changes another version's `settings` in the way that an update has changed the function's. */
export function followUpdate(settings: Annotations, before: Fn, after: Fn): Annotations {
  const isChanged = (key: string) => before.annotations[key] !== after.annotations[key]
  return sortedMap([
    ...Object.entries(settings).filter(([key]) => !isChanged(key)),
    ...Object.entries(startSettingsOf(after)).filter(([key]) => isChanged(key)),
  ])
}
