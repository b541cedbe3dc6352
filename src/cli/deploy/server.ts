/** What a deploy asks about the cluster before it builds. */

import type { CodeOptions } from '../../bundler/content.ts'
import type { Platform } from '../../bundler/native/binary.ts'
import type { FndClient } from '../client.ts'

export async function platformsOf(client: FndClient): Promise<readonly Platform[]> {
  return (await client.request('GET /fnd/v1/platforms')).items
}

/** Adds the questions that the bundler asks about the server. */
export function withServerChecks<T extends CodeOptions>(client: FndClient, options: T): T {
  return { ...options, platforms: () => platformsOf(client) }
}
