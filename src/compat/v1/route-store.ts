/** Routes as a view of the store: lookups, and the commands that create, update and delete one. */

import { fnStampFrom, type WithAdminRequest } from '../../api/admin.ts'
import { defaultsFor } from '../../api/objects/environment.ts'
import { checkHostClaim } from '../../api/objects/host-claim.ts'
import {
  checkAddress,
  fnPatch,
  mergedTexts,
  newFn,
  newTrigger,
  triggerPatch,
} from '../../api/objects/validate.ts'
import { assert, FndError } from '../../base/errors.ts'
import type { App, Trigger } from '../../model/objects.ts'
import {
  cleanPath,
  fnChangesOf,
  fnFieldsOf,
  nameOf,
  type RouteInput,
  sourceOf,
} from '../../model/routing/v1-route.ts'
import { type Dialect, type RouteHeaders, routeSettings } from '../../model/settings/settings.ts'
import type { ObjectCommand } from '../../store/state/commands.ts'
import type { Reads } from '../../store/state/state.ts'
import { firstOnly, unpaged, type V1Deps } from './admin.ts'
import { pathOfRoute, type Route } from './json.ts'

function routeOf(state: Reads, app: App, trigger: Trigger): Route {
  const fn = state.fn(trigger.fnId)
  assert(fn !== undefined, 'every trigger has a function')
  return { app, fn, trigger }
}

export function findRoute(state: Reads, app: App | undefined, path: string): Route | undefined {
  if (app === undefined) return undefined
  const source = sourceOf(cleanPath(path))
  // Triggers made through API v2 may end with a slash.
  const trigger = state.triggersAt(app.id, source)[0] ?? state.triggersAt(app.id, `${source}/`)[0]
  return trigger && routeOf(state, app, trigger)
}

/** The routes of an app, sorted by path. Of several triggers on one path, the oldest counts. */
export function routesOf(state: Reads, app: App): (Route & { readonly path: string })[] {
  const bySource = Map.groupBy(state.triggers({ appId: app.id }, unpaged), one => one.source)
  return [...bySource.values()]
    .map(same => same.reduce((a, b) => (a.id < b.id ? a : b)))
    .map(trigger => routeOf(state, app, trigger))
    .map(route => ({ ...route, path: pathOfRoute(route) }))
    .sort((a, b) => (a.path < b.path ? -1 : 1))
}

export function planCreate(
  deps: WithAdminRequest<V1Deps>,
  app: App,
  input: RouteInput,
  dialect: Dialect,
): ObjectCommand[] {
  const path = cleanPath(input.path ?? '')
  const isTaken = (name: string) => deps.state.fns({ appId: app.id, name }, firstOnly).length > 0
  const names = { app_id: app.id, name: nameOf(path, isTaken) }
  const fields = { ...fnFieldsOf({ ...input, path }, dialect), ...names }
  const fn = newFn(fields, fnStampFrom(deps, names), defaultsFor(deps, fields))
  const { annotations = {} } = input
  const trigger = newTrigger(
    { ...names, fn_id: fn.id, type: 'http', source: sourceOf(path), annotations },
    { id: deps.ids.next(), nowMs: fn.createdMs },
  )
  if (deps.state.addressClash(trigger) !== undefined) throw new FndError('route-exists')
  checkHostClaim(deps, trigger)
  return [
    { type: 'fn.create', fn },
    { type: 'trigger.create', trigger },
  ]
}

export function planUpdate(
  deps: WithAdminRequest<V1Deps>,
  route: Route,
  input: RouteInput,
  dialect: Dialect,
): ObjectCommand[] {
  const { fn, trigger } = route
  const { path = trigger.source, headers = {} } = routeSettings(fn.annotations)
  const merged = input.headers && { headers: mergeHeaders(headers, input.headers, dialect) }
  // Old clients omit the format `default`. Restore it when an image replaces a bundle.
  const isImageAgain =
    fn.image.startsWith('bundle:') && !(input.image || fn.image).startsWith('bundle:')
  const format = isImageAgain && !input.format && { format: 'default' }
  const patch = fnPatch(fnChangesOf({ ...input, ...format, ...merged, path }), fn)
  const ofTrigger = triggerPatch({ annotations: input.annotations ?? {} }, trigger)
  const annotations = mergedTexts(trigger.annotations, ofTrigger.annotations)
  checkAddress(deps, { ...trigger, annotations })
  const atMs = deps.clock.nowMs()
  return [
    { type: 'fn.update', id: fn.id, atMs, patch },
    { type: 'trigger.update', id: trigger.id, atMs, patch: ofTrigger },
  ]
}

/** Fn replaces the values of a header and IronFunctions appends; an empty list deletes it. */
function mergeHeaders(old: RouteHeaders, patch: RouteHeaders, dialect: Dialect): RouteHeaders {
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
export function planDelete(state: Reads, { app, fn, trigger }: Route): ObjectCommand {
  const isLast = state.triggers({ appId: app.id, fnId: fn.id }, unpaged).length === 1
  return isLast ? { type: 'fn.delete', id: fn.id } : { type: 'trigger.delete', id: trigger.id }
}
