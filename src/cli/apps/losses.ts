/** Says what the deletion of an app, a function or Redis keys takes with it. */

import { CliError } from '../../base/cli-error.ts'
import { countOf } from '../../base/format.ts'
import { deployedSecretsKey } from '../../model/settings/settings.ts'
import type { WireFn } from '../../wire/objects.ts'
import type { FndClient } from '../client.ts'
import { requireConsent } from '../consent/confirm.ts'
import { listSecrets } from '../objects.ts'
import type { Session } from '../session.ts'
import { listPendingSecrets } from './secret-owners.ts'

/** Undefined if the app has no keys. */
export async function describeKeys(client: FndClient, appId: string): Promise<string | undefined> {
  const response = await client.open('GET /fnd/v1/apps/:app_id/redis', { app_id: appId })
  // A deletion may be the cure for damaged data, so it must not depend on the count.
  if (!response.ok) return 'any Redis keys'
  const redis = await response.json()
  const count = redis.enabled ? redis.keys : redis.kept_keys
  if (count === undefined || count === 0) return undefined
  return count === null ? 'all Redis keys' : countOf(count, 'Redis key')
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

/**
 * Asks before functions are removed with secrets that were set by hand. `carried` has those that
 * were set again for a function that is about to be deployed. Throws `CliError` without consent.
 */
export async function confirmLossOfSecrets(
  session: Session,
  app: string,
  fns: readonly WireFn[],
  carried: readonly { readonly name: string }[] = [],
): Promise<void> {
  // `fnd dev` makes the secrets of its throwaway server from env files.
  if (session.flags.yes || session.flags.isDev) return
  const lines: string[] = []
  for (const { id, name, annotations } of fns) {
    const deployed = String(annotations?.[deployedSecretsKey] ?? '').split(',')
    const lost = (await listSecrets(session.client, { fn_id: id }))
      .map(one => one.name)
      .filter(secret => !deployed.includes(secret) && !carried.some(one => one.name === secret))
    if (lost.length > 0)
      lines.push(
        `This deletes ${app}/${name} with secrets that cannot be read back: ${lost.join(', ')}`,
      )
  }
  if (lines.length === 0) return
  const loss = lines.join('\n')
  await requireConsent(session, { loss, action: 'deleting secrets', word: 'delete' })
}

/** The keys of a Redis that is turned off can only be exported once it is on again. */
export async function exportAdvice(client: FndClient, app: string, appId: string): Promise<string> {
  const response = await client.open('GET /fnd/v1/apps/:app_id/redis', { app_id: appId })
  const isOff = response.ok && !(await response.json()).enabled
  const enable = isOff ? `fnd redis enable ${app} && ` : ''
  return `To save the keys first, run: ${enable}fnd redis export ${app} ${app}.resp`
}
