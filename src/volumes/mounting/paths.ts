/** Where the paths of a volume are in a bundle, and whether they can be mounted there. */

import { lstatSync } from 'node:fs'
import { basename, join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { systemDirs } from '../../exec/process/namespaces/shared-paths.ts'
import { stepsTo } from '../../exec/service/volume-mounts.ts'
import type { Bundle } from '../../store/bundles/bundles.ts'
import { fileAdvice } from '../messages/path-notices.ts'

/** A service in a monorepo runs below the root of its bundle. */
export function mountPathOf(bundle: Bundle | undefined, path: string): string {
  const cwd = (bundle?.manifest.kind === 'service' && bundle.manifest.cwd) || ''
  return path.startsWith('/') ? path : join(cwd, path)
}

/** Whether the code has a directory at the path. Throws `FndError` if none can be mounted there. */
export function isShipped(bundle: Bundle, path: string): boolean {
  const { dir, base } = bundle
  const refuse = (why: string) => new FndError('volume-path', { detail: `${path}: ${why}` })
  if (path.startsWith('/')) {
    const [top = ''] = stepsTo(path)
    if (![...systemDirs, '/etc', '/fn'].includes(top)) return false
    throw refuse(`only an image can have a volume in ${top}; use a relative path, or /data`)
  }
  return stepsTo(mountPathOf(bundle, path)).every(step => {
    const statIn = (layer = dir) => lstatSync(join(layer, step), { throwIfNoEntry: false })
    const stats = statIn(dir) ?? statIn(base)
    // A layer marks a removed entry with a character device (a whiteout).
    if (stats === undefined || stats.isCharacterDevice()) return false
    if (!stats.isDirectory())
      throw refuse(
        `${basename(step)} is a file or a link, and not a directory; ${fileAdvice(path)}`,
      )
    return true
  })
}
