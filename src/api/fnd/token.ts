/** Routes that create a join token, and that make this node leave its cluster. */
import { Elysia, t } from 'elysia'
import type { ClusterControl } from '../../cluster/members/control.ts'
import { joinTokenTtlMsDefault, joinTokenTtlMsMax } from '../../config/cluster.ts'
import type { AdminDeps } from '../admin.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import * as wire from '../objects/schemas.ts'
import { json, responses, adminSecurity as security } from '../openapi-parts.ts'

const ttlSMax = joinTokenTtlMsMax / 1000

export const tokenBody = wire.wireObject(
  {
    ttl_s: t.Optional(
      t.Number({
        multipleOf: 1,
        minimum: 60,
        maximum: ttlSMax,
        description: 'Lifetime in seconds. Default: one day. Maximum: 30 days.',
      }),
    ),
  },
  'The lifetime of the token.',
)

export const tokenSchema = t.Object(
  {
    token: t.String({ description: 'Secret: its holder can join the cluster and read all data.' }),
    expires_at: t.String({ description: 'RFC 3339, UTC.' }),
    address: t.String({ description: 'The address to pass to `--join`.' }),
  },
  { description: 'A join token.' },
)

export const leavingSchema = t.Object(
  { state: t.String({ description: '`leaving`' }) },
  { description: 'Confirms that this node is leaving.' },
)

const tags = ['Cluster']

const tokenRoute = {
  body: tokenBody,
  detail: {
    tags,
    security,
    summary: 'Create a join token',
    description: "The token pins the cluster's CA. It is not stored.",
    responses: responses({ 200: json('JoinToken', 'The token') }, 400),
  },
}

const leaveRoute = {
  detail: {
    tags,
    security,
    summary: 'Remove this node from the cluster',
    description:
      'The node transfers leadership, finishes its calls, is removed, and exits with status 0.',
    responses: responses({ 202: json('Leaving', 'The node is leaving') }, 409, 503),
  },
}

export function tokenApi(deps: AdminDeps & { readonly cluster: ClusterControl }) {
  const { cluster } = deps
  return new Elysia()
    .post(
      '/fnd/v1/token',
      async ({ body }) => {
        const ttlMs = body.ttl_s === undefined ? joinTokenTtlMsDefault : body.ttl_s * 1000
        const { token, expiresMs, address } = await cluster.mintToken(ttlMs)
        return jsonResponse({ token, expires_at: timeText(expiresMs), address })
      },
      tokenRoute,
    )
    .post(
      '/fnd/v1/leave',
      async ({ request }) => {
        await cluster.leave(deps.guard.visitOf(request).audit())
        return jsonResponse({ state: 'leaving' }, 202)
      },
      leaveRoute,
    )
}
