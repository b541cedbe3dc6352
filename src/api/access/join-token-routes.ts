/** Creates, lists and revokes join tokens. */
import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import { withRandomProof } from '../../cluster/join/token.ts'
import type { ClusterControl } from '../../cluster/members/control.ts'
import { joinTokenTtlMsDefault, joinTokenTtlMsMax } from '../../config/cluster.ts'
import { joinTokenKeyOf } from '../../model/access.ts'
import { type JoinTokenRow, joinTokensVersion } from '../../store/state/kinds/join-tokens.ts'
import { type AdminDeps, deletedResponse } from '../admin.ts'
import type { ReadBarrier } from '../consistency.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import { idParameter, wireObject } from '../objects/schemas.ts'
import { json, noContent, responses } from '../openapi-parts.ts'

export interface JoinTokensDeps extends AdminDeps {
  readonly cluster: ClusterControl
  readonly readBarrier: ReadBarrier
}

export const tokenBody = wireObject(
  {
    ttl_s: t.Optional(
      t.Number({
        multipleOf: 1,
        minimum: 60,
        maximum: joinTokenTtlMsMax / 1000,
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
    id: t.Nullable(
      t.String({ description: 'Null if the cluster could not store it, so that it is unlisted.' }),
    ),
  },
  { description: 'A join token.' },
)

export const storedJoinTokenSchema = t.Object(
  {
    id: t.String(),
    created_at: t.String(),
    created_by: t.String(),
    expires_at: t.String(),
    uses: t.Number({ description: 'The nodes that have joined with it.' }),
  },
  { description: 'A join token, without its secret.' },
)

export type WireJoinToken = typeof storedJoinTokenSchema.static

const tags = ['Cluster']
const path = '/fnd/v1/join-tokens'

const createRoute = {
  body: tokenBody,
  detail: {
    tags,
    summary: 'Create a join token',
    description: "The token pins the cluster's CA. Only its hash is stored.",
    responses: responses({ 200: json('JoinToken', 'The token') }, 400, 409),
  },
}

const listRoute = {
  detail: {
    tags,
    summary: 'List the join tokens',
    description: 'Leaves out expired tokens, and those that have no id.',
    responses: responses({ 200: json('StoredJoinTokenList', 'Oldest first') }, 503),
  },
}

const revokeRoute = {
  params: t.Object({ id: idParameter('Id of the token') }),
  detail: {
    tags,
    summary: 'Revoke a join token',
    description: 'Nodes that have joined with it stay members.',
    responses: responses(noContent, 404, 409, 503),
  },
}

const revokeAllRoute = {
  detail: {
    tags,
    summary: 'Revoke all join tokens',
    description: 'Includes those that have no id.',
    responses: responses(noContent, 409, 503),
  },
}

export function joinTokensApi(deps: JoinTokensDeps) {
  const { guard, state, clock, readBarrier } = deps
  return new Elysia()
    .post(
      '/fnd/v1/token',
      ({ request, body: { ttl_s: ttlS } }) =>
        create(deps, request, ttlS === undefined ? joinTokenTtlMsDefault : ttlS * 1000),
      createRoute,
    )
    .get(
      path,
      async () => {
        await readBarrier.linearize()
        return jsonResponse({ items: state.joinTokens(clock.nowMs()).map(joinTokenToWire) })
      },
      listRoute,
    )
    .delete(
      `${path}/:id`,
      async ({ request, params }) => {
        const command = { type: 'join-token.delete', id: String(params.id ?? '') } as const
        return deletedResponse(await guard.visitOf(request).propose(command))
      },
      revokeRoute,
    )
    .delete(
      path,
      async ({ request }) =>
        deletedResponse(await guard.visitOf(request).propose({ type: 'join-tokens.delete' })),
      revokeAllRoute,
    )
}

/** Responds with a signed token where none can be stored: with older members, or without a log. */
async function create(deps: JoinTokensDeps, request: Request, ttlMs: number): Promise<Response> {
  const visit = deps.guard.visitOf(request)
  const { token: signed, expiresMs, address } = await deps.cluster.mintToken(ttlMs)
  const respond = (token: string, id: string | null) =>
    jsonResponse({ token, expires_at: timeText(expiresMs), address, id })
  if (deps.state.clusterVersion() < joinTokensVersion) return respond(signed, null)
  const token = withRandomProof(signed)
  const key = joinTokenKeyOf(token)
  const row = { ...key, createdBy: visit.identity.name, createdMs: deps.clock.nowMs(), expiresMs }
  const outcome = await visit.proposeIfPossible({ type: 'join-token.create', ...row })
  if (outcome === undefined) return respond(signed, null)
  if (!outcome.ok) throw new FndError(outcome.code)
  return respond(token, key.id)
}

function joinTokenToWire(token: JoinTokenRow): WireJoinToken {
  return {
    id: token.id,
    created_at: timeText(token.createdMs),
    created_by: token.createdBy,
    expires_at: timeText(token.expiresMs),
    uses: token.uses,
  }
}
