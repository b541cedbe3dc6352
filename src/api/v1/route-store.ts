/** Routes as a view of the store: lookups, and the commands that create, update and delete one. */
import { assert, FndError } from '../../errors.ts'
import type { ObjectCommand } from '../../store/state/commands.ts'
import type { App, Trigger } from '../../store/state/objects.ts'
import { type Dialect, type RouteHeaders, routeSettings } from '../../store/state/settings.ts'
import type { State } from '../../store/state/state.ts'
import { stampFrom } from '../admin.ts'
import { checkFnStarts } from '../objects/environment.ts'
import {
  checkAddress,
  fnPatch,
  mergedTexts,
  newFn,
  newTrigger,
  triggerPatch,
} from '../objects/validate.ts'
import { firstOnly, unpaged, type V1Parts } from './admin.ts'
import { pathOfRoute, type Route } from './json.ts'
import {
  cleanPath,
  fnChangesOf,
  fnFieldsOf,
  nameOf,
  type RouteInput,
  sourceOf,
} from './route-fields.ts'

function routeOf(state: State, app: App, trigger: Trigger): Route {
  const fn = state.fn(trigger.fnId)
  assert(fn !== undefined, 'every trigger has a function')
  return { app, fn, trigger }
}

export function findRoute(state: State, app: App | undefined, path: string): Route | undefined {
  if (app === undefined) return undefined
  const source = sourceOf(cleanPath(path))
  // Triggers made through API v2 may end with a slash.
  const trigger = state.triggersAt(app.id, source)[0] ?? state.triggersAt(app.id, `${source}/`)[0]
  return trigger && routeOf(state, app, trigger)
}

/** The routes of an app, sorted by path. A path names one route: that of its oldest trigger. */
export function routesOf(state: State, app: App): (Route & { readonly path: string })[] {
  const bySource = Map.groupBy(state.triggers({ appId: app.id }, unpaged), one => one.source)
  return [...bySource.values()]
    .map(same => same.reduce((a, b) => (a.id < b.id ? a : b)))
    .map(trigger => routeOf(state, app, trigger))
    .map(route => ({ ...route, path: pathOfRoute(route) }))
    .sort((a, b) => (a.path < b.path ? -1 : 1))
}

export function creation(
  parts: V1Parts,
  app: App,
  input: RouteInput,
  dialect: Dialect,
): ObjectCommand[] {
  const path = cleanPath(input.path ?? '')
  const isTaken = (name: string) => parts.state.fns({ appId: app.id, name }, firstOnly).length > 0
  const names = { app_id: app.id, name: nameOf(path, isTaken) }
  const fn = newFn({ ...fnFieldsOf({ ...input, path }, dialect), ...names }, stampFrom(parts))
  checkFnStarts(parts, app, fn)
  const { annotations = {} } = input
  const trigger = newTrigger(
    { ...names, fn_id: fn.id, type: 'http', source: sourceOf(path), annotations },
    { id: parts.ids.next(), nowMs: fn.createdMs },
  )
  if (parts.state.addressClash(trigger) !== undefined) throw new FndError('route-exists')
  return [
    { type: 'fn.create', fn },
    { type: 'trigger.create', trigger },
  ]
}

export function update(
  parts: V1Parts,
  route: Route,
  input: RouteInput,
  dialect: Dialect,
): ObjectCommand[] {
  const { app, fn, trigger } = route
  const { path = trigger.source, headers = {} } = routeSettings(fn.annotations)
  const merged = input.headers && { headers: mergedHeaders(headers, input.headers, dialect) }
  // Old clients leave out the format `default`, which a bundle has replaced.
  const isImageAgain =
    fn.image.startsWith('bundle:') && !(input.image || fn.image).startsWith('bundle:')
  const format = isImageAgain && !input.format && { format: 'default' }
  const patch = fnPatch(fnChangesOf({ ...input, ...format, ...merged, path }), fn)
  const config = { ...fn.config, ...patch.config }
  checkFnStarts(parts, app, { image: patch.image ?? fn.image, config })
  const ofTrigger = triggerPatch({ annotations: input.annotations ?? {} }, trigger)
  const annotations = mergedTexts(trigger.annotations, ofTrigger.annotations)
  checkAddress(parts.state, { ...trigger, annotations })
  const atMs = parts.clock.nowMs()
  return [
    { type: 'fn.update', id: fn.id, atMs, patch },
    { type: 'trigger.update', id: trigger.id, atMs, patch: ofTrigger },
  ]
}

/** Fn replaces the values of a header and IronFunctions appends; an empty list deletes it. */
function mergedHeaders(old: RouteHeaders, patch: RouteHeaders, dialect: Dialect): RouteHeaders {
  const merged = new Map(Object.entries(old).map(entry => [entry[0].toLowerCase(), entry]))
  for (const [name, values] of Object.entries(patch)) {
    const key = name.toLowerCase()
    const kept = (dialect === 'iron' && merged.get(key)?.[1]) || []
    if (values.length === 0) merged.delete(key)
    else merged.set(key, [name, [...kept, ...values.filter(value => !kept.includes(value))]])
  }
  return Object.fromEntries(merged.values())
}

/** A function is deleted with its last route. */
export function deletion(state: State, { app, fn, trigger }: Route): ObjectCommand {
  const isLast = state.triggers({ appId: app.id, fnId: fn.id }, unpaged).length === 1
  return isLast ? { type: 'fn.delete', id: fn.id } : { type: 'trigger.delete', id: trigger.id }
}
