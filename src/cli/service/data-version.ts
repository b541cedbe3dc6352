/** Refuses to install this executable over a newer one whose data it could not read. */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { version } from '../../base/version.ts'
import { machineFiles } from '../../store/damage/damage.ts'
import { isFromNewerFnd } from '../../store/snapshot/file.ts'

export function checkDataIsReadable(dataDir: string): void {
  const path = join(dataDir, 'store', machineFiles.state)
  if (!existsSync(path) || !isFromNewerFnd(path)) return
  throw new CliError(
    'failed',
    `fnd ${version} cannot read ${dataDir}, which a newer fnd has upgraded`,
    {
      hint: 'nothing was changed; keep the newer fnd, or restore a backup from before the upgrade into an empty data directory',
    },
  )
}
