/** Gives the functions and schedules that a deploy renames their former protections and pauses. */

import { parseExact, stringifyExact } from '../../base/parse/json-text.ts'
import { findInheritances, type RenamableFn, withTriggers } from '../../model/deploys/renames.ts'
import type { Annotations, Fn } from '../../model/objects.ts'
import { hostAddresses, hostSetting } from '../../model/routing/hosts.ts'
import { isScheduleKey } from '../../model/schedules/schedule.ts'
import { notice } from '../../model/warnings/notices.ts'
import { mergeAnnotations } from '../../store/state/patch.ts'
import type { ProjectFn, ProjectInput } from '../../wire/deploys.ts'
import type { AdminDeps, WithAdminRequest } from '../admin.ts'
import { findAppByName } from '../releases/marks.ts'
import { withRemovals } from './compare.ts'
import { declaredRemovalsOf, withoutDroppedSchedules } from './declared.ts'

type Deps = WithAdminRequest<AdminDeps>

const everyRow = { after: '', limit: 2 ** 31 - 1 }

/** A value that the request states wins, so `private: false` makes the new function public. */
export function withInheritances(deps: Deps, input: ProjectInput): ProjectInput {
  const { state, clock, adminRequest } = deps
  const appId = findAppByName(deps, input.name)?.id
  if (appId === undefined) return input
  const given = new Map(input.functions.map(fn => [fn.name, fn]))
  const isWhole = input.is_whole === true || input.all_names !== undefined
  const names = new Set([...given.keys(), ...(input.all_names ?? [])])
  const stored = isWhole
    ? state.fns({ appId }, everyRow)
    : [...names].flatMap(name => state.fns({ appId, name }, everyRow))
  const storedByName = new Map(stored.map(fn => [fn.name, fn]))
  // A function that an earlier request of this deploy has created is still one that it adds.
  const beganMs = clock.nowMs() - adminRequest.deployAgeMs()
  const before = withTriggers(
    stored.filter(fn => !(isWhole && names.has(fn.name) && fn.createdMs > beganMs)),
    isWhole ? state.triggers({ appId }, everyRow) : [],
  )
  const kept = [...names].map(name =>
    afterRequest(input, given.get(name) ?? { name }, storedByName.get(name)),
  )
  const dropped = input.prune ? [] : stored.filter(({ name }) => !names.has(name))
  const inheritances = findInheritances(before, [...kept, ...dropped.map(afterDrop)])
  const functions = input.functions.map(fn => {
    const { annotations = {}, notes } = inheritances.get(fn.name) ?? {}
    const old = storedByName.get(fn.name)
    const inherited = Object.entries(annotations).filter(([key]) => !hasOwnValue(fn, old, key))
    if (inherited.length === 0) return fn
    for (const [key] of inherited)
      adminRequest.addNotice(
        notice('setting-inherited', `${input.name}/${fn.name}: ${notes?.get(key)}`),
      )
    const values = inherited.map(([key, text]) => [key, parseExact(text)])
    return { ...fn, annotations: { ...fn.annotations, ...Object.fromEntries(values) } }
  })
  return { ...input, functions }
}

function hasOwnValue({ annotations = {} }: ProjectFn, old: Fn | undefined, key: string): boolean {
  const value = isScheduleKey(key) ? Object(annotations[key]).paused : annotations[key]
  return (value ?? '') !== '' || old?.annotations[key] !== undefined
}

/** A function with only a name belongs to another request of the deploy. */
function afterRequest({ prune }: ProjectInput, fn: ProjectFn, old: Fn | undefined): RenamableFn {
  const wanted = withoutDroppedSchedules(fn, old)
  const { annotations } = prune && old && fn.annotations ? withRemovals(wanted, old) : wanted
  const triggers = fn.triggers?.map(one => [one.source, one.annotations?.[hostSetting]] as const)
  return {
    name: fn.name,
    image: fn.image || (old?.image ?? ''),
    annotations: mergeAnnotations(old?.annotations ?? {}, storedFormOf(annotations)),
    triggers: (triggers ?? [[fn.source ?? `/${fn.name}`, fn.host]]).map(([source, host]) => ({
      source,
      // The plan refuses an invalid host later.
      annotations: host && !hostAddresses(host) ? storedFormOf({ [hostSetting]: host }) : {},
    })),
  }
}

function afterDrop(fn: Fn): RenamableFn {
  const annotations = mergeAnnotations(fn.annotations, declaredRemovalsOf(fn))
  return { ...fn, annotations, triggers: [], isDropped: true }
}

function storedFormOf(given: Readonly<Record<string, unknown>> | null = {}): Annotations {
  const entries = Object.entries(given ?? {}).filter(([, value]) => value !== undefined)
  return Object.fromEntries(entries.map(([key, value]) => [key, stringifyExact(value)]))
}
