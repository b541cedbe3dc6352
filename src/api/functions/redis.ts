/** Enables Redis for an app, and reports on it. */
import { randomBytes } from 'node:crypto'
import { FndError } from '../../base/errors.ts'
import type { Command, ObjectCommand } from '../../store/state/commands.ts'
import { ownerOfRedisPassword } from '../../store/state/kinds/redis.ts'
import type { RedisReport, RedisUrls } from '../../wire/redis.ts'
import { type AdminDeps, requireApp, type WithAdminRequest, withAdminRequest } from '../admin.ts'
import type { Encrypter } from '../deploy/registries.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse, noStore, withHeaders } from '../objects/json.ts'

export interface RedisReports {
  report(appId: string): Promise<RedisReport>
  /** Also counts kept keys. Undefined if there is no leader. */
  countKeys(appId: string): Promise<number | undefined>
  urls(appId: string, requestHost: string): Promise<RedisUrls>
  /** Resolves when the reachable nodes have applied the changes that this one has. */
  waitForPeers(): Promise<void>
}

export type RedisDeps = AdminDeps & { readonly secrets: Encrypter; readonly redis: RedisReports }
type Action = 'enable' | 'rotate' | 'flush' | 'disable' | 'suspend'

export function redisCommand(deps: RedisDeps, action: Action, appId: string): Command {
  const { secrets, ids, clock } = deps
  const stamp = { appId, atMs: clock.nowMs() }
  const seal = () => secrets.seal(randomBytes(24).toString('hex'), ownerOfRedisPassword(appId))
  switch (action) {
    case 'enable':
      return { type: 'redis.enable', ...stamp, sealed: seal(), generation: ids.next() }
    case 'rotate':
      return { type: 'redis.rotate', ...stamp, sealed: seal() }
    case 'flush':
      return { type: 'redis.flush', appId, generation: ids.next() }
    case 'disable':
      return { type: 'redis.disable', ...stamp }
    case 'suspend':
      return { type: 'redis.suspend', ...stamp }
  }
}

export async function changeRedis(
  deps: WithAdminRequest<RedisDeps>,
  action: Action,
  appId: string,
  later?: readonly ObjectCommand[],
): Promise<void> {
  const wasEnabled = deps.state.redisApp(appId) !== undefined
  const outcome = await deps.adminRequest.propose(redisCommand(deps, action, appId), later)
  if (!outcome.ok) throw new FndError(outcome.code)
  // An old password must be refused by every node once the change is reported.
  if (wasEnabled || action === 'rotate') await deps.redis.waitForPeers()
}

type Context = { readonly params: { readonly app_id: unknown }; readonly request: Request }

export function redisApi(deps: RedisDeps): RouteHandlers {
  const { state, redis } = deps
  const appIdOf = ({ params }: Context): string => requireApp(state, params.app_id).id
  const describe = async (context: Context) => {
    const appId = appIdOf(context)
    if (state.redisApp(appId) !== undefined)
      return jsonResponse({ enabled: true, ...(await redis.report(appId)) })
    const count = state.keptKeys(appId) === undefined ? 0 : await redis.countKeys(appId)
    return jsonResponse({ enabled: false, ...(count !== 0 && { kept_keys: count ?? null }) })
  }
  const change = (action: Action) => async (context: Context) => {
    await changeRedis(withAdminRequest(deps, context.request), action, appIdOf(context))
    return describe(context).catch((cause: unknown) => {
      if (!(cause instanceof FndError) || cause.code !== 'redis-unavailable') throw cause
      const message = 'The change was made, but Redis is unavailable on this node'
      throw new FndError(cause.code, { message, detail: cause.detail ?? '', cause })
    })
  }
  const urls = async (context: Context) => {
    const appId = appIdOf(context)
    if (state.redisApp(appId) === undefined) throw new FndError('redis-not-enabled')
    const host = new URL(context.request.url).hostname.replace(/^\[|\]$/g, '')
    return withHeaders(jsonResponse(await redis.urls(appId, host)), noStore)
  }
  return {
    'GET /fnd/v1/apps/:app_id/redis': describe,
    'PUT /fnd/v1/apps/:app_id/redis': change('enable'),
    'DELETE /fnd/v1/apps/:app_id/redis': context =>
      change(context.query.keep_keys === 'true' ? 'suspend' : 'disable')(context),
    'GET /fnd/v1/apps/:app_id/redis/url': urls,
    'POST /fnd/v1/apps/:app_id/redis/flush': change('flush'),
    'POST /fnd/v1/apps/:app_id/redis/rotate': change('rotate'),
  }
}
