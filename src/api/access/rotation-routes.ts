/** Rotates the admin token and the secrets key. */
import { FndError } from '../../base/errors.ts'
import { invalidField } from '../../gateway/queued/options.ts'
import { holdConnection } from '../../http/server/request.ts'
import type { Propose, Rotations } from '../../keys/rotation.ts'
import { newAdminToken } from '../../keys/token-file.ts'
import { tokenPrefix } from '../../model/access.ts'
import { adminRotationBody } from '../../wire/operations/access.ts'
import type { AdminDeps } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse, noStore, timeText, withHeaders } from '../objects/json.ts'

const graceSMax = 30 * 86_400

export function rotationApi(rotations: Rotations, guard: AdminDeps['guard']): RouteHandlers {
  const proposeFor =
    (request: Request): Propose =>
    async command => {
      const outcome = await guard.adminRequestOf(request).propose(command)
      if (!outcome.ok) throw new FndError(outcome.code)
    }
  return {
    'POST /fnd/v1/rotate/admin-token': async ({ request, body }) => {
      const { token, graceMs } = validate(body)
      const done = await rotations.rotateAdminToken(token, graceMs, proposeFor(request))
      const grace_ends_at = done.graceEndMs === 0 ? null : timeText(done.graceEndMs)
      return withHeaders(
        jsonResponse({ token, grace_ends_at, pending_nodes: done.pendingNodes }),
        noStore,
      )
    },
    'POST /fnd/v1/rotate/secrets-key': async ({ request, body }) => {
      holdConnection(request)
      const { pendingNodes, ...counts } = await rotations.rotateSecretsKey(
        body.force === true,
        proposeFor(request),
      )
      return jsonResponse({ ...counts, pending_nodes: pendingNodes })
    },
  }
}

function validate(body: typeof adminRotationBody.static) {
  // A misspelt `grace_s` would lock scripts out at once.
  const unknown = Object.keys(body).find(key => !Object.hasOwn(adminRotationBody.properties, key))
  if (unknown !== undefined) {
    throw invalidField(unknown.slice(0, 64), 'is not a known field; use token and grace_s')
  }
  const { token = newAdminToken(), grace_s: graceS = 0 } = body
  if (!/^[\w-]{32,200}$/.test(token) || token.startsWith(tokenPrefix)) {
    const rule = `must be 32 to 200 letters, digits, _ and -, and not begin with ${tokenPrefix}`
    throw invalidField('token', rule)
  }
  if (!Number.isInteger(graceS) || graceS < 0 || graceS > graceSMax) {
    throw invalidField('grace_s', 'must be whole seconds, up to 30 days')
  }
  return { token, graceMs: graceS * 1000 }
}
