/** Guards and helpers that the resources of the admin API share. */
import { Elysia } from 'elysia'
import type { Clock } from '../base/clock.ts'
import { assert, FndError } from '../base/errors.ts'
import type { IdSource } from '../base/ids.ts'
import type { Config } from '../config/config.ts'
import { baseOf } from '../http/url.ts'
import type { App, Fn, Trigger } from '../model/objects.ts'
import type { Outcome } from '../store/state/applied.ts'
import type { State } from '../store/state/state.ts'
import type { Authorizer } from './auth.ts'
import { readObject } from './body.ts'
import type { Stamp } from './objects/validate.ts'

export interface AdminDeps {
  readonly config: Config
  readonly state: State
  readonly clock: Clock
  readonly ids: IdSource
  readonly authorizer: Authorizer
}

/**
 * Authorizes a request and then parses its body. Elysia's first hook is `parse`, but only on routes
 * that may have a body; `transform` runs next, on all routes. Both authorize, so an unauthorized
 * body is never read. The hooks are scoped to one resource and do not run for calls.
 */
export function adminGuard(
  { config, authorizer }: Pick<AdminDeps, 'config' | 'authorizer'>,
  { isBodyOptional = false } = {},
) {
  const bytesMax = adminBodyBytesMax(config)
  return new Elysia()
    .onParse({ as: 'scoped' }, ({ request }) => {
      authorizer.authorize(request)
      // A body sent with any other method is ignored.
      const hasBody = request.method === 'POST' || request.method === 'PUT'
      const isLeftOut = isBodyOptional && request.body === null
      return hasBody && !isLeftOut ? readObject(request, bytesMax) : {}
    })
    .onTransform({ as: 'scoped' }, ({ request }) => void authorizer.authorize(request))
}

export function adminBodyBytesMax({ limits }: Config): number {
  return Math.min(limits.adminBodyBytesMax, limits.requestBytesMax || Infinity)
}

/** The guard of resources that have no JSON body. */
export function adminOnly(authorizer: Authorizer) {
  return new Elysia().onTransform(
    { as: 'scoped' },
    ({ request }) => void authorizer.authorize(request),
  )
}

export function stampFrom(deps: AdminDeps): Stamp {
  return { id: deps.ids.next(), nowMs: deps.clock.nowMs() }
}

/** The base URL to show in derived annotations. */
export function publicBase(config: Config, request: Request): string {
  return config.publicUrl === '' ? baseOf(request) : config.publicUrl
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
