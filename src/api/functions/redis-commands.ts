/** Passes Redis commands to an app's keys, for `fnd redis import` and `export`. */
import { FndError } from '../../base/errors.ts'
import { readBytes } from '../../http/read-body.ts'
import { restoreBytesMax } from '../../redis/sizes.ts'
import { type AdminDeps, requireApp } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { noStore, withHeaders } from '../objects/json.ts'

export interface RedisCommands {
  /** Takes commands and returns replies, both in RESP2. Rejects with `FndError`. */
  runCommands(appId: string, commands: Buffer): Promise<Buffer>
}

/** One copy makes thousands of requests, which would displace the actor's other audit records. */
const auditIntervalMs = 60_000

export function redisCommandsApi(
  deps: AdminDeps & { readonly redis: RedisCommands },
): RouteHandlers {
  const { state, clock, guard, redis } = deps
  /** The times of recent records, by app and actor. */
  const recorded = new Map<string, number>()
  const audit = async (request: Request, appId: string): Promise<void> => {
    const adminRequest = guard.adminRequestOf(request)
    const nowMs = clock.nowMs()
    for (const [key, atMs] of recorded) {
      if (Math.abs(nowMs - atMs) >= auditIntervalMs) recorded.delete(key)
    }
    const key = `${appId} ${adminRequest.identity.name}`
    if (recorded.has(key)) return
    await adminRequest.record({ summary: 'read or wrote keys, as an import or export does' })
    recorded.set(key, nowMs)
  }
  return {
    'POST /fnd/v1/apps/:app_id/redis/commands': async ({ params, request }) => {
      const appId = requireApp(state, params.app_id).id
      if (state.redisApp(appId) === undefined) throw new FndError('redis-not-enabled')
      const commands = await readBytes(request, restoreBytesMax)
      await audit(request, appId)
      const replies = await redis.runCommands(appId, commands)
      const headers = { 'content-type': 'application/octet-stream' }
      return withHeaders(new Response(replies, { headers }), noStore)
    },
  }
}
