/** Detects the systemd service. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { servicePaths } from '../../config/service.ts'

export function hasService(): boolean {
  const { unitDir, packagedUnitDir } = servicePaths
  return [unitDir, packagedUnitDir].some(dir => existsSync(join(dir, 'fnd.service')))
}
