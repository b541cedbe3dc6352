/** Finds out from an image who must own the files that are mounted in its container. */

import { type FilePermissions, type Ids, permissionsOf } from '../../../model/images/file-modes.ts'
import { keptCapabilities } from '../../../model/services/capabilities.ts'
import type { FnSpec } from '../../driver.ts'
import type { ImageInfo } from '../images/images.ts'
import type { ImageFiles } from './image-files.ts'

export async function readFilePermissions(
  spec: FnSpec,
  image: ImageInfo,
  files: ImageFiles,
): Promise<FilePermissions> {
  const user = await files.idsOf(image.user)
  const modes = spec.service?.fileModes
  // Without root, fnd cannot give a private file to another user than its own.
  const canApply = process.geteuid?.() === 0 || runsAsOwnUser(spec)
  if (modes === undefined || !canApply) return { user, permissions: [] }
  const canChangeUser =
    user.uid === 0 && keptCapabilities(spec.service?.droppedCapabilities).includes('SETUID')
  const dataOwner = canChangeUser ? await findDataOwner(spec, image, files) : undefined
  return { user, permissions: permissionsOf(modes, { user, dataOwner }) }
}

/**
 * Without root, fnd can take snapshots only of its own files, so a container with a volume runs as
 * fnd's user. Synced mounts do not count, because most of them are the configuration of an image
 * that must start as root.
 */
export function runsAsOwnUser({ volume }: FnSpec): boolean {
  if (volume === undefined || process.geteuid?.() === 0) return false
  return volume.paths.length > 0 || volume.mounts?.some(one => !one.isSynced) === true
}

async function findDataOwner(
  { volume }: FnSpec,
  image: ImageInfo,
  files: ImageFiles,
): Promise<Ids | undefined> {
  const mounted = (volume?.mounts ?? []).filter(one => !one.isReadOnly && !one.isSynced)
  for (const path of new Set([...image.volumes, ...mounted.map(one => one.target)])) {
    const owner = await files.ownerOf(path)
    if (owner !== undefined && owner.uid !== 0) return owner
  }
  return undefined
}
