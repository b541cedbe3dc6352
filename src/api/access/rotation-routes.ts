/** Rotates the admin token and the secrets key. */
import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import { invalidField } from '../../gateway/queued/options.ts'
import { holdConnection } from '../../http/server/request.ts'
import { tokenPrefix } from '../../model/access.ts'
import type { Command } from '../../store/state/commands.ts'
import type { AdminDeps } from '../admin.ts'
import { newAdminToken } from '../auth.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import { wireObject } from '../objects/schemas.ts'
import { json, responses } from '../openapi-parts.ts'

/** Proposes with the request's audit record. Rejects with `FndError`, also for a conflict. */
export type Propose = (command: Command) => Promise<void>

interface Spread {
  /** The nodes that have not confirmed the change. */
  readonly pendingNodes: readonly number[]
}

export interface Rotations {
  rotateAdminToken(
    text: string,
    graceMs: number,
    propose: Propose,
  ): Promise<Spread & { readonly graceEndMs: number }>
  rotateSecretsKey(
    isForced: boolean,
    propose: Propose,
  ): Promise<Spread & Readonly<Record<'generation' | 'values' | 'unreadable', number>>>
}

const graceSMax = 30 * 86_400

const pending_nodes = t.Array(t.Number(), {
  description: 'Nodes that did not confirm. They follow when they catch up.',
})

export const adminRotationBody = wireObject(
  {
    token: t.Optional(
      t.String({
        description:
          'The new token: 32 to 200 letters, digits, `_` and `-`. Send a random one, so that you ' +
          'have it even if the response is lost. Default: the server makes one.',
      }),
    ),
    grace_s: t.Optional(
      t.Number({ description: 'Seconds for which the old token stays valid. Default: 0.' }),
    ),
  },
  'How to replace the admin token.',
)

export const adminRotationSchema = t.Object(
  {
    token: t.String({ description: 'Secret: the new admin token.' }),
    grace_ends_at: t.Nullable(t.String({ description: 'Null without a grace period.' })),
    pending_nodes,
  },
  { description: 'A rotation of the admin token.' },
)

export const keyRotationBody = wireObject(
  {
    force: t.Optional(
      t.Boolean({ description: 'Give up values that the receiving node cannot decrypt.' }),
    ),
  },
  'How to replace the secrets key.',
)

export const keyRotationSchema = t.Object(
  {
    generation: t.Number({ description: 'Grows with each rotation.' }),
    values: t.Number({ description: 'The values that were re-encrypted.' }),
    unreadable: t.Number({ description: 'The values that were given up.' }),
    pending_nodes,
  },
  { description: 'A rotation of the secrets key.' },
)

export type WireAdminRotation = typeof adminRotationSchema.static
export type WireKeyRotation = typeof keyRotationSchema.static

const tags = ['Access']

const adminRoute = {
  body: adminRotationBody,
  detail: {
    tags,
    summary: 'Replace the admin token',
    description: 'Also revokes all join tokens. Responds when all reachable nodes have the token.',
    responses: responses({ 200: json('AdminTokenRotation', 'The new token') }, 400, 409, 503),
  },
}

const keyRoute = {
  body: keyRotationBody,
  detail: {
    tags,
    summary: 'Replace the secrets key',
    description: 'Responds when everything that the key protects has been re-encrypted.',
    responses: responses({ 200: json('SecretsKeyRotation', 'The result') }, 400, 409, 503),
  },
}

export function rotationApi(rotations: Rotations, guard: AdminDeps['guard']) {
  const proposeFor =
    (request: Request): Propose =>
    async command => {
      const outcome = await guard.visitOf(request).propose(command)
      if (!outcome.ok) throw new FndError(outcome.code)
    }
  return new Elysia()
    .post(
      '/fnd/v1/rotate/admin-token',
      async ({ request, body }) => {
        const { token, graceMs } = validate(body)
        const done = await rotations.rotateAdminToken(token, graceMs, proposeFor(request))
        const grace_ends_at = done.graceEndMs === 0 ? null : timeText(done.graceEndMs)
        const response = jsonResponse({ token, grace_ends_at, pending_nodes: done.pendingNodes })
        response.headers.set('cache-control', 'no-store')
        return response
      },
      adminRoute,
    )
    .post(
      '/fnd/v1/rotate/secrets-key',
      async ({ request, body }) => {
        holdConnection(request)
        const { pendingNodes, ...counts } = await rotations.rotateSecretsKey(
          body.force === true,
          proposeFor(request),
        )
        return jsonResponse({ ...counts, pending_nodes: pendingNodes })
      },
      keyRoute,
    )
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
