/** Downloads a backup from a running node. */

import type { Backups } from '../../backup/backup.ts'
import { FndError } from '../../base/errors.ts'
import { holdConnection } from '../../http/server/request.ts'
import { noticesHeader } from '../../model/warnings/notices.ts'
import type { RecordedWork } from '../access/recorded-work.ts'
import { type AdminDeps, deletedResponse } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { downloadResponse } from './download.ts'

/** The number of bundles missing from the backup. Absent if none is missing. */
export const missingHeader = 'fnd-missing-bundles'
const damagedHeader = 'fnd-damaged-files'
const damagedNamedMax = 5
const damagedLengthMax = 1000
const gapLengthMax = 400

/** Passes the backup on, and records whether all of it was sent. */
function withOutcome(
  body: AsyncIterable<Uint8Array>,
  work: RecordedWork | undefined,
  isComplete: boolean,
): AsyncIterable<Uint8Array> {
  const parts = body[Symbol.asyncIterator]()
  // A generator would not pass on a cancellation that comes before its first part.
  const iterator: AsyncIterator<Uint8Array> = {
    async next() {
      try {
        const part = await parts.next()
        if (part.done) await work?.done(isComplete ? undefined : 'incomplete')
        return part
      } catch (error) {
        await work?.failed(error)
        throw error
      }
    },
    async return() {
      void work?.failed(new FndError('client-gone'))
      return (await parts.return?.()) ?? { done: true, value: undefined }
    },
  }
  return { [Symbol.asyncIterator]: () => iterator }
}

export function backupApi(deps: AdminDeps & { readonly backups: Backups }): RouteHandlers {
  return {
    'POST /fnd/v1/backup/saved': async ({ request }) => {
      const command = { type: 'backup.saved', atMs: Date.now() } as const
      return deletedResponse(await deps.guard.adminRequestOf(request).propose(command))
    },
    'GET /fnd/v1/backup': async ({ request }) => {
      // A large backup on a slow link outlasts the idle timeout.
      holdConnection(request)
      // Other clients rely on a failure if a file cannot be fetched just now.
      const skipsUnreachable = request.headers.get('fnd-accept-incomplete') === 'true'
      const backup = await deps.backups.open({ skipsUnreachable })
      const { length } = backup.missing
      const isComplete = length === 0 && !backup.damaged?.length && !backup.gaps?.length
      const { work } = deps.guard.adminRequestOf(request)
      const body = withOutcome(backup.body, work, isComplete)
      const response = downloadResponse({ ...backup, body })
      if (length > 0) response.headers.set(missingHeader, String(length))
      const damaged = (backup.damaged ?? [])
        .slice(0, damagedNamedMax)
        .join('; ')
        .slice(0, damagedLengthMax)
      if (damaged) response.headers.set(damagedHeader, encodeURIComponent(damaged.toWellFormed()))
      const notices = (backup.gaps ?? [])
        .slice(0, damagedNamedMax)
        .map(gap => `warning: the backup lacks ${gap.slice(0, gapLengthMax)}`)
        .join('\n')
      if (notices) response.headers.set(noticesHeader, encodeURIComponent(notices.toWellFormed()))
      response.headers.set('fnd-backup-complete', String(isComplete))
      return response
    },
  }
}
