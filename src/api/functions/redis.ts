/** Enables Redis for an app, and reports on it. */
import { randomBytes } from 'node:crypto'
import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import { idFrom } from '../../http/url.ts'
import type { Command } from '../../store/state/commands.ts'
import { ownerOfRedisPassword } from '../../store/state/kinds/redis.ts'
import { type AdminDeps, type WithVisit, withVisit } from '../admin.ts'
import type { Encrypter } from '../deploy/registries.ts'
import { jsonResponse } from '../objects/json.ts'
import { idParameter } from '../objects/schemas.ts'
import { json, responses, adminSecurity as security } from '../openapi-parts.ts'

const reportFields = {
  address: t.String({ description: 'The loopback address of the receiving node.' }),
  keys: t.Nullable(t.Number({ description: 'Null if there is no leader to count them.' })),
  bytes: t.Number(),
  bytes_max: t.Number(),
  connections: t.Number({ description: 'On all reachable nodes.' }),
  channels: t.Number({ description: 'Channels and patterns that have subscribers.' }),
  not_connected: t.Array(t.Object({ fn: t.String(), reason: t.String() }), {
    description: 'Functions of the app that do not get a URL of this Redis.',
  }),
}
const reportSchema = t.Object(reportFields)

export const redisSchema = t.Object(
  { enabled: t.Boolean(), ...t.Partial(reportSchema).properties },
  { description: "An app's Redis. Only `enabled` is present while it is false." },
)

export const redisUrlSchema = t.Object(
  {
    url: t.String({ description: 'With TLS if the node has such a listener, else `local_url`.' }),
    local_url: t.String({ description: "For programs on the node's machine." }),
  },
  { description: "The receiving node's URLs, which contain the app's password." },
)

export type RedisReport = typeof reportSchema.static

export interface RedisReports {
  report(appId: string): Promise<RedisReport>
  urls(appId: string, requestHost: string): Promise<typeof redisUrlSchema.static>
  /** Resolves when the reachable nodes have applied the changes that this one has. */
  waitForPeers(): Promise<void>
}

export type RedisDeps = AdminDeps & { readonly secrets: Encrypter; readonly redis: RedisReports }
type Action = 'enable' | 'rotate' | 'flush' | 'disable'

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
  }
}

export async function changeRedis(
  deps: WithVisit<RedisDeps>,
  action: Action,
  appId: string,
): Promise<void> {
  const wasEnabled = deps.state.redisApp(appId) !== undefined
  const outcome = await deps.visit.propose(redisCommand(deps, action, appId))
  if (!outcome.ok) throw new FndError(outcome.code)
  // An old password must be refused by every node once the change is reported.
  if (wasEnabled || action === 'rotate') await deps.redis.waitForPeers()
}

function route(summary: string, description: string, schema: 'Redis' | 'RedisUrl' = 'Redis') {
  const success = { 200: json(schema, schema === 'Redis' ? 'The current state' : 'The URLs') }
  const outcomes = responses(success, 404, 409, 503)
  return {
    params: t.Object({ app_id: idParameter('Id of the app') }),
    detail: { tags: ['Apps'], security, summary, description, responses: outcomes },
  }
}

const path = '/fnd/v1/apps/:app_id/redis'
type Context = { readonly params: { readonly app_id: unknown }; readonly request: Request }

export function redisApi(deps: RedisDeps) {
  const { state, redis } = deps
  const appIdOf = ({ params }: Context): string => {
    const app = state.app(idFrom(params.app_id))
    if (app === undefined) throw new FndError('app-not-found')
    return app.id
  }
  const describe = async (context: Context) => {
    const appId = appIdOf(context)
    const enabled = state.redisApp(appId) !== undefined
    return jsonResponse({ enabled, ...(enabled && (await redis.report(appId))) })
  }
  const change = (action: Action) => async (context: Context) => {
    await changeRedis(withVisit(deps, context.request), action, appIdOf(context))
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
    const response = jsonResponse(await redis.urls(appId, host))
    response.headers.set('cache-control', 'no-store')
    return response
  }
  const restart = 'Running instances are replaced.'
  return new Elysia()
    .get(path, describe, route("Describe an app's Redis", 'Never contains the password.'))
    .put(path, change('enable'), route('Enable Redis', `Idempotent. ${restart}`))
    .delete(path, change('disable'), route('Disable Redis', `Deletes all keys. ${restart}`))
    .get(`${path}/url`, urls, route('Get the Redis URL', 'Contains the password.', 'RedisUrl'))
    .post(`${path}/flush`, change('flush'), route('Delete all keys', 'Connections stay open.'))
    .post(
      `${path}/rotate`,
      change('rotate'),
      route('Replace the Redis password', `Closes all connections. ${restart}`),
    )
}
