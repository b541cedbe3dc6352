/**
 * Finds what a deploy or a rollback renames. A function or schedule under a new name is a new
 * object, which must not lose the protections and pauses of the one that it replaces. Pure.
 */

import { parseExact } from '../../base/parse/json-text.ts'
import type { Annotations, Fn, Trigger } from '../objects.ts'
import { pausedSetting } from '../queue/retry-policy.ts'
import { droppedMarker } from '../releases/release.ts'
import { whyKept } from '../releases/rollback.ts'
import { hostsOf } from '../routing/hosts.ts'
import { openInvokeSetting } from '../routing/open-invoke.ts'
import {
  isScheduleKey,
  type ScheduleFields,
  schedulePrefix,
  withPause,
} from '../schedules/schedule.ts'
import { jwtKeySetting, privateSetting, sourceKey } from '../settings/settings.ts'

export interface RenamableFn extends Pick<Fn, 'name' | 'image' | 'annotations'> {
  readonly triggers: readonly Pick<Trigger, 'source' | 'annotations'>[]
  /** After the change only: the project no longer has the function, but it is not removed. */
  readonly isDropped?: boolean
}

export interface Inheritance {
  /** The functions that this one replaces. */
  readonly formers: readonly RenamableFn[]
  /** The annotations that it must get. */
  readonly annotations: Annotations
  /** A line for the user about each of these annotations, by its key. */
  readonly notes: ReadonlyMap<string, string>
}

/** Returns the values of one kind by which an object is recognised under another name. */
type Feature<T> = (one: T) => readonly string[]

interface Scheduled {
  readonly fn: string
  readonly key: string
  readonly text: string
  readonly fields: ScheduleFields
}

const hostNamesOf: Feature<RenamableFn> = ({ triggers }) =>
  triggers.flatMap(one => hostsOf(one.annotations)).map(one => one.name + one.path)

const callOf = ({ fields: { cron, path, command } }: Scheduled): string =>
  JSON.stringify([cron, path, command])

/** The most certain come first. */
const fnFeatures: readonly Feature<RenamableFn>[] = [
  hostNamesOf,
  ({ triggers }) => triggers.map(({ source }) => source.replace(/\/\*$/, '')),
  fn => schedulesIn([fn]).map(one => one.key + callOf(one)),
  ({ image }) => [image],
]

const scheduleFeatures: readonly Feature<Scheduled>[] = [
  one => [one.key + callOf(one)],
  one => [one.key],
  one => [callOf(one)],
]

/** By the name of each function in `after` that inherits something, or replaces another. */
export function findInheritances(
  before: readonly RenamableFn[],
  after: readonly RenamableFn[],
): Map<string, Inheritance> {
  const formersByName = findFormers(before, after)
  const pausesByName = Map.groupBy(findPauses(before, after), ({ one }) => one.fn)
  const { added, closures } = findUnmatched(before, after, formersByName)
  const mayReplace = (name: string): boolean => closures.length > 0 && added.has(name)
  const heirs = after.filter(
    ({ name }) => formersByName.has(name) || pausesByName.has(name) || mayReplace(name),
  )
  return new Map(
    heirs.map(fn => {
      const formers = formersByName.get(fn.name) ?? []
      const pauses = (pausesByName.get(fn.name) ?? []).map(({ one, former }) => ({
        key: one.key,
        value: withPause(one.text, true),
        note: `schedule ${nameOf(one)} is paused, because it replaces the paused ${nameOf(former)} of ${former.fn}`,
      }))
      const settings = formers.flatMap(former =>
        Object.entries(settingsKeptFrom(former.annotations, fn.annotations)).map(([key, value]) => {
          const note = `${key.replace('fnd.io/', '')} stays, because it replaces ${former.name}`
          return { key, value, note }
        }),
      )
      const all = [...settings, ...pauses, ...(mayReplace(fn.name) ? closures : [])]
      const annotations = Object.fromEntries(all.map(({ key, value }) => [key, value]))
      const notes = new Map(all.map(({ key, note }) => [key, note]))
      return [fn.name, { formers, annotations, notes }]
    }),
  )
}

/** The protections and the queue's pause of `former`, as far as `wanted` lacks them. */
export function settingsKeptFrom(former: Annotations, wanted: Annotations): Annotations {
  const closed = wanted[openInvokeSetting] === 'true' && { [openInvokeSetting]: 'false' }
  const entries = Object.entries({ ...closed, ...former }).filter(
    ([key, value]) => whyKept(key, value) || (key === pausedSetting && value === 'true'),
  )
  return Object.fromEntries(entries.filter(([key, value]) => (wanted[key] ?? 'false') !== value))
}

/**
 * The settings that a function leaves to unknown successors when it leaves the project. One that
 * has left earlier, or that was deployed by itself, is not in the project.
 */
export function closuresOf(annotations: Annotations): [key: string, value: string][] {
  if (droppedMarker in annotations || sourceKey in annotations) return []
  return Object.entries(annotations).filter(
    ([key, value]) => (key === privateSetting || key === jwtKeySetting) && value !== 'false',
  )
}

function findFormers(
  before: readonly RenamableFn[],
  after: readonly RenamableFn[],
): Map<string, RenamableFn[]> {
  const former = new Set(before.map(({ name }) => name))
  const later = new Map(after.map(fn => [fn.name, fn]))
  const added = after.filter(({ name }) => !former.has(name))
  const removed = before.filter(({ name }) => !later.has(name))
  const dropped = before.filter(({ name }) => later.get(name)?.isDropped)
  const findByHost = matcherOf(before, [hostNamesOf])
  const findGone = matcherOf([...removed, ...dropped], fnFeatures)
  const findRemovedByHost = matcherOf(removed, [hostNamesOf])
  const pairs = after.flatMap((fn): [string, RenamableFn[]][] => {
    const found = former.has(fn.name)
      ? findRemovedByHost(fn)
      : (findByHost(fn) ?? findGone(fn) ?? asOnlyPair(removed, added))
    return found ? [[fn.name, found]] : []
  })
  return new Map(pairs)
}

/**
 * A rename that also changes the code may not be recognised. Each new function without a known
 * predecessor is therefore closed like those that leave the project without a known successor.
 */
function findUnmatched(
  before: readonly RenamableFn[],
  after: readonly RenamableFn[],
  formersByName: ReadonlyMap<string, readonly RenamableFn[]>,
) {
  const replaced = new Set(formersByName.values().flatMap(all => all.map(({ name }) => name)))
  const staying = new Set(after.filter(one => !one.isDropped).map(({ name }) => name))
  const closures = before
    .filter(({ name }) => !staying.has(name) && !replaced.has(name))
    .flatMap(({ name, annotations }) =>
      closuresOf(annotations).map(([key, value]) => {
        const note = `${key.replace('fnd.io/', '')} is set, because it may replace ${name}`
        return { key, value, note }
      }),
    )
  const known = new Set([...before.map(({ name }) => name), ...formersByName.keys()])
  return { added: staying.difference(known), closures }
}

/** The schedules that the change adds, each with the paused one that it replaces. */
function findPauses(before: readonly RenamableFn[], after: readonly RenamableFn[]) {
  const [former, later] = [schedulesIn(before), schedulesIn(after)]
  const without = (all: Scheduled[], others: Scheduled[]): Scheduled[] => {
    const ids = new Set(others.map(({ fn, key }) => `${fn}/${key}`))
    return all.filter(({ fn, key }) => !ids.has(`${fn}/${key}`))
  }
  const [removed, added] = [without(former, later), without(later, former)]
  const findRemoved = matcherOf(removed, scheduleFeatures)
  return added.flatMap(one => {
    const found = findRemoved(one) ?? asOnlyPair(removed, added)
    const paused = found?.find(({ fields }) => fields.paused)
    return paused ? [{ one, former: paused }] : []
  })
}

/** The result returns the candidates that share the first feature which any of them shares. */
function matcherOf<T>(
  candidates: readonly T[],
  features: readonly Feature<T>[],
): (one: T) => T[] | undefined {
  const keysOf = (one: T): string[][] =>
    features.map((feature, at) => feature(one).map(value => `${at} ${value}`))
  const entries = candidates.flatMap(one =>
    keysOf(one).flatMap(keys => keys.map(key => ({ key, one }))),
  )
  const byKey = Map.groupBy(entries, ({ key }) => key)
  return wanted =>
    keysOf(wanted)
      .map(keys => [...new Set(keys.flatMap(key => byKey.get(key) ?? []).map(({ one }) => one))])
      .find(found => found.length > 0)
}

/** If one object goes and one comes, that is a rename even though nothing else is the same. */
function asOnlyPair<T>(removed: T[], added: readonly T[]): T[] | undefined {
  return removed.length === 1 && added.length === 1 ? removed : undefined
}

function schedulesIn(fns: readonly RenamableFn[]): Scheduled[] {
  return fns.flatMap(({ name, annotations }) =>
    Object.entries(annotations)
      .filter(([key]) => isScheduleKey(key))
      .map(([key, text]) => ({ fn: name, key, text, fields: Object(parseExact(text)) })),
  )
}

function nameOf({ key }: Scheduled): string {
  return key.slice(schedulePrefix.length)
}

/** Gives each function its own of these triggers. */
export function withTriggers(fns: readonly Fn[], triggers: readonly Trigger[]): RenamableFn[] {
  const byFn = Map.groupBy(triggers, ({ fnId }) => fnId)
  return fns.map(fn => ({ ...fn, triggers: byFn.get(fn.id) ?? [] }))
}
