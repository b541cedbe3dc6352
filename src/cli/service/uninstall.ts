/** `fnd service uninstall`: removes what `install` wrote, except the settings and the data. */
import { existsSync, readdirSync, rmdirSync, rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { dataDirOf, parseSettings, servicePaths } from '../../config/service.ts'
import type { Session } from '../session.ts'
import { confirmDiscards } from './discards.ts'
import { isPackaged, readIfExists, removeProgram, unitPath } from './files.ts'
import { hasService } from './find.ts'
import { stopOrphansOf } from './orphans.ts'
import { requireRootAndSystemd, resetFailed, systemctl } from './systemctl.ts'
import { dropInPath, unitsFor } from './units.ts'

export async function uninstallService(session: Session): Promise<void> {
  requireRootAndSystemd('uninstall')
  const { executable, unitDir, packagedUnitDir, settings } = servicePaths
  if (!hasService()) return session.print({ removed: false }, () => 'the service is not installed')
  await confirmDiscards(session, 'stop')
  const names = Object.keys(unitsFor(executable))
  const installed = names.filter(name =>
    [unitDir, packagedUnitDir].some(dir => existsSync(join(dir, name))),
  )
  await systemctl('disable', '--now', ...installed)
  await resetFailed()
  const data = dataDirOf(parseSettings(readIfExists(settings) ?? ''))
  await stopOrphansOf(session, data)
  if (existsSync(unitPath)) removeProgram()
  rmSync(dropInPath, { force: true })
  const dropIns = dirname(dropInPath)
  if (existsSync(dropIns) && readdirSync(dropIns).length === 0) rmdirSync(dropIns)
  await systemctl('daemon-reload')
  const done = isPackaged()
    ? 'stopped and disabled the service; remove the package with: apt remove fnd'
    : `removed the service and ${executable}`
  await session.print(
    { removed: true, data, settings },
    () => `${done}\nkept the data in ${data} and the settings in ${settings}`,
  )
}
