/** Signs a browser in to the console, through a one-time link. */
import { type AnyElysia, Elysia, t } from 'elysia'
import type { Clock } from '../../base/clock.ts'
import type { HttpRequest } from '../../http/server/request.ts'
import type { Guard } from '../access/guard.ts'
import type { Authorizer } from '../auth.ts'
import { readObject } from '../body.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import { json, responses } from '../openapi-parts.ts'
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
const tags = ['Access']

export const linkSchema = t.Object(
  {
    url: t.String({ description: 'Secret: it signs one browser in.' }),
    expires_at: t.Nullable(t.String({ description: 'Null with `--no-auth`.' })),
    listen: t.Optional(t.String({ description: "Where the console's own port listens." })),
    warning: t.Optional(t.String({ description: 'Why a browser may not reach the URL.' })),
  },
  { description: 'A one-time link to the console.' },
)

export const sessionSchema = t.Object(
  { token: t.String({ description: 'A bearer token.' }), expires_at: t.String() },
  { description: 'A session of the console.' },
)

const linkRoute = {
  detail: {
    tags,
    summary: 'Create a one-time link to the console',
    description: 'Its session has the rights of the token of this request.',
    responses: responses({ 200: json('ConsoleLink', 'The link') }, 404),
  },
}

const sessionRoute = {
  parse: 'none' as const,
  detail: {
    tags,
    security: [],
    summary: 'Exchange the code of a link for a session',
    description: 'The body is `{"code": "…"}`, from the fragment `#login=` of the link.',
    responses: responses({ 200: json('Session', 'The session') }, 400),
  },
}

/** The route without a token is apart, so that the guard reads no large body for it. */
export function sessionsApis(deps: SessionsDeps): AnyElysia[] {
  return [
    new Elysia().post('/fnd/v1/sessions/links', ({ request }) => link(deps, request), linkRoute),
    new Elysia().post(
      '/fnd/v1/sessions',
      async ({ request }) => {
        const { code } = await readObject(request, 1024)
        const { token, expiresMs } = await deps.links.redeem(typeof code === 'string' ? code : '')
        return secret({ token, expires_at: timeText(expiresMs) })
      },
      sessionRoute,
    ),
  ]
}

async function link(deps: SessionsDeps, request: Request): Promise<Response> {
  const { guard, authorizer, links, clock } = deps
  const { url, ...where } = await deps.locate(request)
  const { identity } = guard.visitOf(request)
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

function secret(body: object): Response {
  const response = jsonResponse(body)
  response.headers.set('cache-control', 'no-store')
  return response
}
