import { createReadStream, mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { UnpackedBackup } from '../../src/backup/one-app/unpacked-backup.ts'
import { appNetworkOf } from '../../src/model/network/app-network.ts'
import type { Workspace } from './workspace.ts'

/** Whether each app prefers the names of its services. Only a backup shows that. */
export async function namePreferences(user: Workspace, ...apps: string[]): Promise<boolean[]> {
  const dir = mkdtempSync(join(user.dir, 'backup-'))
  await user.ok(`backup ${dir}/file`)
  const source = { read: () => createReadStream(join(dir, 'file')) }
  await using backup = await UnpackedBackup.open(source, join(dir, 'data'))
  return apps.map(name => appNetworkOf(backup.readApp(name).app).prefersServiceNames)
}
