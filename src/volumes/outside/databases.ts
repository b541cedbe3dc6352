/** Names the databases that services write outside their volumes, in a deploy and in the status. */

import * as is from '../../base/shape.ts'
import { inBody } from '../../cluster/link/formats.ts'
import { PeerMethod } from '../../cluster/link/peer-method.ts'
import type { ExecParts } from '../../exec/parts.ts'
import type { Warning } from '../../model/warnings/health.ts'
import { type Notice, notice } from '../../model/warnings/notices.ts'
import { volumeAdvice } from './discards.ts'

/** Returns what the last trial start of each function's image wrote, by the function's name. */
export const trialDatabasesMethod = new PeerMethod('service.trial-databases', {
  request: inBody(is.array(is.object({ name: is.text, image: is.text }))),
  response: inBody(is.record(is.text)),
})

export function databaseNotice(
  name: string,
  path: string,
  mounted: readonly string[],
  usesNames: boolean,
): Notice {
  const message = `warning: ${describe(name, path)}; to keep it, ${volumeAdvice(path, mounted, usesNames)}`
  return notice('database-outside-volume', message)
}

export function databaseWarnings(driver: ExecParts['driver']): Warning[] {
  const paths = new Map<string, { path: string; advice: string; when: string }>()
  for (const [{ database }, { appName, fnName, volume, service }] of driver.runningServices()) {
    if (database === undefined) continue
    const usesNames = Boolean(service?.imageVolumes || volume?.mounts?.length)
    const advice = volumeAdvice(database, volume?.paths ?? [], usesNames)
    const when = service?.keepsContainer ? 'its container is replaced' : 'it stops'
    paths.set(`${appName}/${fnName}`, { path: database, advice, when })
  }
  return Array.from(paths, ([name, { path, advice, when }]) => ({
    code: 'database-not-kept',
    message: describe(name, path, when),
    subject: name,
    hint: `to keep it, ${advice}`,
    // The database may be a throwaway index, and the cluster itself is healthy.
    expected: true,
  }))
}

function describe(name: string, path: string, when = 'it stops'): string {
  return `${name} writes the database ${path.slice(0, 100)} outside a volume, and loses it whenever ${when}`
}
