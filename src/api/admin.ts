/** Helpers that the resources of the admin API share. */

import { assert, FndError } from '../base/errors.ts'
import type { IdSource } from '../base/ids/ids.ts'
import type { Clock } from '../base/time/clock.ts'
import type { Config } from '../config/config.ts'
import { callsBaseOf } from '../http/server/request.ts'
import { baseOf, idFrom } from '../http/url.ts'
import type { FnInput } from '../model/inputs.ts'
import type { App, Fn, Trigger } from '../model/objects.ts'
import type { Outcome } from '../store/state/applied.ts'
import type { Reads, State } from '../store/state/state.ts'
import type { AdminRequest } from './access/admin-request.ts'
import type { Guard } from './access/guard.ts'
import type { Stamp } from './objects/validate.ts'

export interface AdminDeps {
  readonly config: Config
  /** Changes go through `AdminRequest.propose`, which checks and records them. */
  readonly state: Omit<State, 'propose'>
  readonly clock: Clock
  readonly ids: IdSource
  readonly guard: Pick<Guard, 'adminRequestOf'>
}

/** The dependencies of work that is done for one request. */
export type WithAdminRequest<Deps> = Deps & { readonly adminRequest: AdminRequest }

export function withAdminRequest<Deps extends AdminDeps>(
  deps: Deps,
  request: Request,
): WithAdminRequest<Deps> {
  return { ...deps, adminRequest: deps.guard.adminRequestOf(request) }
}

export function stampFrom(deps: AdminDeps, id = deps.ids.next()): Stamp {
  const { clock, state, config } = deps
  return {
    id,
    nowMs: clock.nowMs(),
    clusterVersion: state.clusterVersion(),
    allowHost: config.allowHost,
  }
}

/** For a new function. One that already has secrets must get the id that they are bound to. */
export function fnStampFrom(
  deps: AdminDeps,
  { app_id: appId = '', name = '' }: Pick<FnInput, 'app_id' | 'name'>,
  id?: string,
): Stamp {
  return stampFrom(deps, deps.state.pendingFnId(appId, name) ?? id)
}

/** The base URL to show in derived annotations. */
export function publicBase(config: Config, request: Request): string {
  return config.publicUrl || (callsBaseOf(request) ?? baseOf(request))
}

/** Returns the app whose id a request names. */
export function requireApp(state: Reads, id: unknown): App {
  const app = state.app(idFrom(id))
  if (app === undefined) throw new FndError('app-not-found')
  return app
}

export function requireFn(state: Reads, id: unknown): Fn {
  const fn = state.fn(idFrom(id))
  if (fn === undefined) throw new FndError('fn-not-found')
  return fn
}

/** Returns the object that a change produced. Throws `FndError` if the change was rejected. */
function objectOf(outcome: Outcome): NonNullable<Extract<Outcome, { ok: true }>['object']> {
  if (!outcome.ok) throw new FndError(outcome.code)
  assert(outcome.object !== null, 'creating or updating an object returns it')
  return outcome.object
}

export function appOf(outcome: Outcome): App {
  const object = objectOf(outcome)
  assert('syslogUrl' in object, 'a command on an app returns an app')
  return object
}

export function fnOf(outcome: Outcome): Fn {
  const object = objectOf(outcome)
  assert('image' in object, 'a command on a function returns a function')
  return object
}

export function triggerOf(outcome: Outcome): Trigger {
  const object = objectOf(outcome)
  assert('source' in object, 'a command on a trigger returns a trigger')
  return object
}

export function deletedResponse(outcome: Outcome): Response {
  if (!outcome.ok) throw new FndError(outcome.code)
  return new Response(null, { status: 204 })
}
