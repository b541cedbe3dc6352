/** The routes with which a client takes, renews and releases the lock of an app. */

import { holdConnection } from '../../http/server/request.ts'
import { deployIdHeader } from '../../model/access.ts'
import {
  type DeployLocks,
  type LockRequest,
  longPollMs,
} from '../../processes/deploy-lock/locks.ts'
import { prefers } from '../access/notices.ts'
import type { AdminDeps } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'
import { checkName } from '../objects/validate.ts'
import { deployIdOf } from './deploy-id.ts'

export interface LockDeps extends AdminDeps {
  readonly deployLocks: DeployLocks
}

export function deployLocksApi(deps: LockDeps): RouteHandlers {
  const { deployLocks, clock } = deps
  return {
    'POST /fnd/v1/deploy-locks/:app': async ({ params, request }) => {
      checkName(params.app, 'app')
      holdConnection(request)
      const wanted = lockRequestOf(deps, request, params.app, 'deploy')
      // The first response comes at once, so that the client can say whom it waits for.
      const isFirst = deployIdOf(request) === undefined || prefers(request, 'respond-async')
      const waitMs = isFirst ? 0 : longPollMs
      const attempt = await deployLocks.acquire(wanted, waitMs, request.signal)
      const { other } = attempt
      return jsonResponse({
        id: wanted.id,
        has_header: request.headers.has(deployIdHeader),
        is_held: attempt.isHeld,
        other: other && { holder: other.holder, age_ms: Math.max(0, clock.nowMs() - other.atMs) },
        running: attempt.running,
        missing_nodes: attempt.missing,
      })
    },
    'PUT /fnd/v1/deploy-locks/:app/:id': async ({ params, request }) => {
      holdConnection(request)
      await deployLocks.renew(params.app, params.id, request.signal)
      return new Response(null, { status: 204 })
    },
    'DELETE /fnd/v1/deploy-locks/:app/:id': async ({ params }) => {
      await deployLocks.release(params.app, params.id)
      return new Response(null, { status: 204 })
    },
  }
}

export function lockRequestOf(
  { guard, ids }: AdminDeps,
  request: Request,
  app: string,
  scope: LockRequest['scope'],
): LockRequest {
  const adminRequest = guard.adminRequestOf(request)
  const { address, commit } = adminRequest.audit() ?? {}
  const parts = [
    adminRequest.identity.name,
    address && `from ${address}`,
    commit && `(commit ${commit.slice(0, 7)})`,
  ]
  const holder = parts.filter(Boolean).join(' ')
  return { app, id: deployIdOf(request) ?? ids.next(), holder, scope }
}

/** Delays a deploy that names no lock while another deploy holds it. */
export async function waitForOtherDeploy(
  { deployLocks }: LockDeps,
  request: Request,
  app: string,
): Promise<void> {
  if (deployIdOf(request) !== undefined) return
  holdConnection(request)
  await deployLocks.waitUntilUnlocked(app, request.signal)
}
