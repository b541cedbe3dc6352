/** Signs a browser in to the console, through a one-time link. */
import type { Clock } from '../../base/time/clock.ts'
import type { HttpRequest } from '../../http/server/request.ts'
import type { WireLink } from '../../wire/operations/access.ts'
import type { JsonResponse } from '../../wire/route.ts'
import type { Guard } from '../access/guard.ts'
import type { Authorizer } from '../auth.ts'
import { readObject } from '../body.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse, noStore, timeText, withHeaders } from '../objects/json.ts'
import type { Links } from './links.ts'

export interface ConsoleAddress {
  /** Ends with a slash. */
  readonly url: string
  /** The address that the console's own port is bound to. */
  readonly listen?: string
  /** Why a browser may not reach that URL. */
  readonly warning?: string
}

export interface SessionsDeps {
  readonly guard: Guard
  readonly authorizer: Authorizer
  readonly links: Links
  readonly clock: Clock
  /** Opens the console's port if necessary. Rejects with `FndError` if the console is off. */
  readonly locate: (request: HttpRequest) => Promise<ConsoleAddress>
}

const sessionLifeMs = 12 * 3_600_000

export function sessionsApi(deps: SessionsDeps): RouteHandlers {
  return {
    'POST /fnd/v1/sessions/links': ({ request }) => link(deps, request),
    'POST /fnd/v1/sessions': async ({ request }) => {
      const { code } = await readObject(request, 1024)
      const { token, expiresMs } = await deps.links.redeem(typeof code === 'string' ? code : '')
      return secret({ token, expires_at: timeText(expiresMs) })
    },
  }
}

async function link(deps: SessionsDeps, request: Request): Promise<JsonResponse<WireLink>> {
  const { guard, authorizer, links, clock } = deps
  const { url, ...where } = await deps.locate(request)
  const { identity } = guard.adminRequestOf(request)
  // A session must not be able to prolong itself.
  const expiresMs = Math.min(clock.nowMs() + sessionLifeMs, identity.expiresMs ?? Infinity)
  const token = authorizer.sessionOf(identity, expiresMs)
  if (token === undefined) return secret({ url, expires_at: null, ...where })
  const made = links.create({ token, expiresMs }, identity.name)
  return secret({
    url: `${url}#login=${made.code}`,
    expires_at: timeText(made.expiresMs),
    ...where,
  })
}

function secret<Body extends object>(body: Body): JsonResponse<Body> {
  return withHeaders(jsonResponse(body), noStore)
}
