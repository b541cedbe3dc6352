/** The memory quota in `fnd apps`: its flag, and its use. */
import { InvalidArgumentError } from 'commander'
import { memoryQuotaSetting, parseQuota, quotaSyntax } from '../../model/memory-quota.ts'
import type { WireApp } from '../../wire/objects.ts'
import type { WireQuotaUse } from '../../wire/operations/status.ts'
import type { FndClient } from '../client.ts'

export interface AppWithUse extends WireApp {
  /** Present if the app has a quota. */
  readonly memory?: {
    readonly quota_mb: number
    /** On the node where it is highest. */
    readonly used_mb: number
    readonly nodes: readonly Omit<WireQuotaUse, 'app_id'>[]
  }
}

export function quotaFlag(text: string): number | '' {
  const value = parseQuota(text)
  if (value === undefined) throw new InvalidArgumentError(`Expected ${quotaSyntax}.`)
  return value
}

export async function withQuotaUse(client: FndClient, apps: WireApp[]): Promise<AppWithUse[]> {
  const quotaOf = (app: WireApp) => app.annotations?.[memoryQuotaSetting] as number | undefined
  if (!apps.some(quotaOf)) return apps
  const { items } = await client.request('GET /fnd/v1/quota-use')
  const byApp = Map.groupBy(items, one => one.app_id)
  return apps.map(app => {
    const quota_mb = quotaOf(app)
    if (quota_mb === undefined) return app
    const nodes = (byApp.get(app.id) ?? []).map(({ node, used_mb }) => ({ node, used_mb }))
    const used_mb = Math.max(0, ...nodes.map(one => one.used_mb))
    return { ...app, memory: { quota_mb, used_mb, nodes } }
  })
}

/** The fields of `fnd apps show`. */
export function quotaFields({ memory }: AppWithUse): [string, string][] {
  if (memory === undefined) return []
  const uses = memory.nodes.map(({ node, used_mb }) => `${used_mb} MiB on node ${node}`)
  return [
    ['memory quota', `${memory.quota_mb} MiB on each node`],
    ['memory used', uses.join(', ') || 'none'],
  ]
}
