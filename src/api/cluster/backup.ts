/** Downloads a backup from a running node. */

import type { Backups } from '../../backup/backup.ts'
import { holdConnection } from '../../http/server/request.ts'
import { noticesHeader } from '../../model/warnings/notices.ts'
import { type AdminDeps, deletedResponse } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { downloadResponse } from './download.ts'

/** The number of bundles missing from the backup. Absent if none is missing. */
export const missingHeader = 'fnd-missing-bundles'
const damagedHeader = 'fnd-damaged-files'
const damagedNamedMax = 5
const damagedLengthMax = 1000
const gapLengthMax = 400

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
      const response = downloadResponse(backup)
      const { length } = backup.missing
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
      response.headers.set('fnd-backup-complete', String(length === 0 && !damaged && !notices))
      return response
    },
  }
}
