/** Chooses the owners of the files that are copied into a volume. */

import { lstatSync } from 'node:fs'
import { join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { openToAll } from '../../exec/service/copies.ts'
import type { IdOffsets } from '../disk/shift-owners.ts'
import type { Home } from '../home.ts'
import { markedRanges } from '../mounting/id-ranges.ts'
import { hasOwnUser } from '../mounting/mounts.ts'
import type { NodeVolumes } from '../node-volumes.ts'

/** Lets the app write to the files in `dir`, which are about to be moved into `base`. */
export async function giveToApp(
  service: NodeVolumes,
  name: string,
  dir: string,
  base: string,
): Promise<void> {
  const { dirs } = service
  const isRoot = process.geteuid?.() === 0
  const top = lstatSync(base)
  if (!isOfImages(service, name)) {
    if (isRoot) await dirs.run('changeOwner', dir, top.uid)
    return
  }
  const uid = isRoot ? await dirs.run('findOwner', base) : undefined
  if (uid === undefined) return openToAll(dir)
  // Another service may read the files through their group.
  await dirs.run('changeOwner', dir, uid, uid === top.uid ? top.gid : uid)
}

/** The options that unpack a tar with its own owners. Throws `FndError` if they cannot be kept. */
export function keptOwnersFor(
  service: NodeVolumes,
  { first }: Home,
): { withOwners: true; idOffsets: IdOffsets } {
  if (process.geteuid?.() !== 0 || !isOfImages(service, first.name)) {
    const detail = `--keep-owners needs a service that runs from an image, and fnd as root; without it, ${first.name} owns the files`
    throw new FndError('volume-refused', { detail })
  }
  const [idOffsets = { uid: 0, gid: 0 }] = markedRanges(join(service.dirs.dirOf(first), 'files'))
  return { withOwners: true, idOffsets }
}

function isOfImages({ users, deps }: NodeVolumes, name: string): boolean {
  return users.members.of(name).some(route => hasOwnUser(deps, deps.exec.specs.of(route)))
}
