/** Says what the deletion of an app or of its Redis keys takes with it. */
import { CliError } from '../../base/cli-error.ts'
import { countOf } from '../../base/format.ts'
import type { FndClient } from '../client.ts'
import { listPendingSecrets } from './secret-owners.ts'

/** Undefined if the app has no keys. */
export async function describeKeys(client: FndClient, appId: string): Promise<string | undefined> {
  const response = await client.open('GET /fnd/v1/apps/:app_id/redis', { app_id: appId })
  // A deletion may be the cure for damaged data, so it must not depend on the count.
  if (!response.ok) return 'any Redis keys'
  const redis = await response.json()
  if (!redis.enabled || redis.keys === 0) return undefined
  return redis.keys === null ? 'all Redis keys' : countOf(redis.keys, 'Redis key')
}

/** Undefined if the app has no secrets, apart from those of deployed functions. */
export async function describeSecrets(
  client: FndClient,
  appId: string,
): Promise<string | undefined> {
  const response = await client.open('GET /fnd/v1/apps/:app_id/secrets', { app_id: appId })
  if (!response.ok) return 'any secrets'
  const pending = await listPendingSecrets(client, appId).catch(error => {
    if (error instanceof CliError) return []
    throw error
  })
  const count = (await response.json()).items.length + pending.length
  return count === 0 ? undefined : countOf(count, 'secret')
}

export function exportAdvice(app: string): string {
  return `To save the keys first, run: fnd redis export ${app} ${app}.resp`
}
