/**
 * How a patch of an app, a function or a trigger is merged. An absent field keeps its value, and
 * `updatedMs` moves to `atMs` only when something changed.
 */

import * as is from '../../base/shape.ts'
import { isolatedSetting, serviceNamesMarker } from '../../model/network/app-network.ts'
import { allowHostSetting } from '../../model/network/host-access.ts'
import type { App, Fn, Trigger } from '../../model/objects.ts'
import { openInvokeSetting } from '../../model/routing/open-invoke.ts'
import type { Applied } from './applied.ts'
import { sortedMap } from './rows.ts'

type Strings = Readonly<Record<string, string>>

const annotationsMax = 100

type MapsPatch = Partial<is.Fields<typeof mapsShape>>
export const mapsShape = {
  /** A key replaces or adds; the value `''` deletes it. */
  config: is.record(is.text),
  /** Names that are set to the empty string. Since version 4. */
  emptyConfig: is.array(is.text),
  /** A key replaces or adds; the text `""` or `null` deletes it. */
  annotations: is.record(is.text),
}

export interface Update<Patch> {
  readonly id: string
  readonly atMs: number
  readonly patch: Patch
}

export function updateShape<Patch>(patch: is.Check<Patch>) {
  return { id: is.text, atMs: is.count, patch }
}

export function unchanged(object: App | Fn | Trigger): Applied {
  return { outcome: { ok: true, object }, changes: [] }
}

export function mergeConfig(old: Strings, { config, emptyConfig = [] }: MapsPatch): Strings {
  const merged = merge(old, config, value => value === '')
  const empty = Object.fromEntries(emptyConfig.map(name => [name, '']))
  return merge(merged, emptyConfig.length === 0 ? undefined : empty, () => false)
}

export function mergeAnnotations(old: Strings, patch: Strings | undefined): Strings {
  return merge(old, patch, value => value === '""' || value === 'null')
}

/** Returns `old` itself if the patch changes nothing. */
function merge(
  old: Strings,
  patch: Strings | undefined,
  isRemoval: (value: string) => boolean,
): Strings {
  if (patch === undefined) return old
  // Uses entry lists and own properties, because `__proto__` and `constructor` are valid keys.
  const fields: [string, string][] = []
  let isChanged = false
  for (const key of Object.keys(old)) {
    const value = old[key] as string
    const given = Object.hasOwn(patch, key) ? patch[key] : undefined
    if (given === undefined) fields.push([key, value])
    else if (isRemoval(given)) isChanged = true
    else {
      fields.push([key, given])
      isChanged ||= given !== value
    }
  }
  const oldCount = fields.length
  for (const key of Object.keys(patch)) {
    const value = patch[key] as string
    if (!Object.hasOwn(old, key) && !isRemoval(value)) fields.push([key, value])
  }
  if (fields.length > oldCount) return sortedMap(fields)
  return isChanged ? Object.fromEntries(fields) : old
}

/** The server writes these by itself, so they must not take an object over the limit. */
const uncounted: readonly string[] = [
  serviceNamesMarker,
  openInvokeSetting,
  allowHostSetting,
  'fnd.io/tcp-only',
]

/** The same holds for `isolated`, except where the replay of an old entry `countsIsolated`. */
export function countAnnotations(keys: readonly string[], countsIsolated = false): number {
  return keys.filter(key => (key === isolatedSetting ? countsIsolated : !uncounted.includes(key)))
    .length
}

export function hasTooManyAnnotations(annotations: Strings, countsIsolated = false): boolean {
  return countAnnotations(Object.keys(annotations), countsIsolated) > annotationsMax
}

/** Compares maps by identity, which `merge` keeps when it changes nothing. */
export function isSame<T extends App | Fn | Trigger>(old: T, merged: T): boolean {
  for (const key in old) if (old[key] !== merged[key]) return false
  return true
}
