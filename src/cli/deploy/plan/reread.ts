import { filesSetting } from '../../../model/images/mounted-files.ts'
import type { FndClient } from '../../client.ts'
import { findApp, listFns } from '../../objects.ts'
import type { Target, UploadedFn } from '../types.ts'

/**
 * Reads the stored functions again, because another deploy may have ended while this one was
 * building or waiting for the lock. The plan must not mistake that deploy's services for new ones,
 * which may be stored ahead of a migration.
 */
export async function withStoredNow(
  client: FndClient,
  { app: { name, is_single: isSingle } }: Target,
  fns: readonly UploadedFn[],
): Promise<readonly UploadedFn[]> {
  const app = isSingle || client.deployId === undefined ? undefined : await findApp(client, name)
  if (app === undefined) return fns
  const byName = new Map((await listFns(client, app.id)).map(fn => [fn.name, fn]))
  return fns.map(fn => {
    const current = byName.get(fn.name)
    const stored = current?.annotations ?? {}
    const removed = fn.mountsNoFiles && stored[filesSetting] ? { [filesSetting]: '' } : {}
    const annotations = { ...fn.annotations, ...removed }
    return { ...fn, appId: app.id, storedId: current?.id, stored, annotations }
  })
}
