/** Creates, lists and revokes join tokens. */
import { FndError } from '../../base/errors.ts'
import { withRandomProof } from '../../cluster/join/token.ts'
import type { ClusterControl } from '../../cluster/members/control.ts'
import type { ReadBarrier } from '../../cluster/read-consistency.ts'
import { joinTokenTtlMsDefault } from '../../config/cluster.ts'
import { joinTokenKeyOf } from '../../model/access.ts'
import type { JoinTokenRow } from '../../store/state/kinds/access/join-tokens.ts'
import type { WireJoinToken } from '../../wire/operations/cluster.ts'
import { type AdminDeps, deletedResponse } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse, timeText } from '../objects/json.ts'

export interface JoinTokensDeps extends AdminDeps {
  readonly cluster: ClusterControl
  readonly readBarrier: ReadBarrier
}

export function joinTokensApi(deps: JoinTokensDeps): RouteHandlers {
  const { guard, state, clock, readBarrier } = deps
  return {
    'POST /fnd/v1/token': ({ request, body: { ttl_s: ttlS } }) =>
      create(deps, request, ttlS === undefined ? joinTokenTtlMsDefault : ttlS * 1000),
    'GET /fnd/v1/join-tokens': async () => {
      await readBarrier.linearize()
      return jsonResponse({ items: state.joinTokens(clock.nowMs()).map(joinTokenToWire) })
    },
    'DELETE /fnd/v1/join-tokens/:id': async ({ request, params }) => {
      const command = { type: 'join-token.delete', id: String(params.id ?? '') } as const
      return deletedResponse(await guard.adminRequestOf(request).propose(command))
    },
    'DELETE /fnd/v1/join-tokens': async ({ request }) =>
      deletedResponse(await guard.adminRequestOf(request).propose({ type: 'join-tokens.delete' })),
  }
}

/** Responds with a signed token where none can be stored: below the floor, or without a log. */
async function create(deps: JoinTokensDeps, request: Request, ttlMs: number) {
  const adminRequest = deps.guard.adminRequestOf(request)
  const { token: signed, expiresMs, address } = await deps.cluster.mintToken(ttlMs)
  const respond = (token: string, id: string | null) =>
    jsonResponse({ token, expires_at: timeText(expiresMs), address, id })
  const token = withRandomProof(signed)
  const key = joinTokenKeyOf(token)
  const row = {
    ...key,
    createdBy: adminRequest.identity.name,
    createdMs: deps.clock.nowMs(),
    expiresMs,
  }
  const outcome = await adminRequest.proposeIfPossible({ type: 'join-token.create', ...row })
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
