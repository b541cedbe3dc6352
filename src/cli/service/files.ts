/** Reads, writes and removes the files of the installed service. */

import {
  chmodSync,
  copyFileSync,
  existsSync,
  readFileSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { makeDir, replaceFile } from '../../base/files/fsync.ts'
import { servicePaths } from '../../config/service.ts'
import { unitsFor } from './units.ts'

export const unitPath = join(servicePaths.unitDir, 'fnd.service')

/** Whether the Debian package owns the executable and the units. */
export function isPackaged(): boolean {
  const { packagedExecutable, packagedUnitDir } = servicePaths
  return existsSync(packagedExecutable) && existsSync(join(packagedUnitDir, 'fnd.service'))
}

export function readIfExists(path: string): string | undefined {
  return existsSync(path) ? readFileSync(path, 'utf8') : undefined
}

/** Resolves symbolic links, even if the end of the path does not exist. */
export function realPathOf(path: string): string {
  if (existsSync(path)) return realpathSync(path)
  return join(realPathOf(dirname(path)), path.slice(dirname(path).length))
}

/** Writes a file atomically, or removes it if `text` is undefined. */
export async function putText(path: string, text: string | undefined, mode: number): Promise<void> {
  if (text === undefined) return rmSync(path, { force: true })
  await replace(path, mode, draft => writeFileSync(draft, text, { mode }))
}

/** Installs this executable by renaming, which leaves a running server undisturbed. */
export async function putExecutable(path: string): Promise<void> {
  if (realPathOf(path) === process.execPath) return chmodSync(path, 0o755)
  await replace(path, 0o755, draft => copyFileSync(process.execPath, draft))
}

/** Removes the executable and the units that `fnd service install` wrote. */
export function removeProgram(): void {
  const { executable, unitDir } = servicePaths
  for (const name of Object.keys(unitsFor(executable))) rmSync(join(unitDir, name), { force: true })
  rmSync(executable, { force: true })
}

async function replace(path: string, mode: number, write: (draft: string) => void): Promise<void> {
  await makeDir(dirname(path), 0o755)
  const create = (draft: string): void => {
    write(draft)
    chmodSync(draft, mode)
  }
  replaceFile(path, create, { isShared: true })
}
