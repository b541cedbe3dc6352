/** Decides whether a deploy keeps the image that a function is pinned to. Pure. */

import { layersSetting } from '../../../model/images/stored-image.ts'
import { anyPortSetting } from '../../../model/network/private-ports.ts'
import { digestSetting } from '../../../model/settings/settings.ts'
import { mayUseVolumes } from '../../../model/volumes/volume-settings.ts'
import type { WireFn } from '../../../wire/objects.ts'
import { isDatabase } from '../../objects.ts'

export interface CurrentPin {
  readonly digest: string
  /** The name of the service, if its pin stays even when the tag names another image. */
  readonly keptFor?: string | undefined
}

/**
 * Undefined unless `stored` has the same image name, pinned to what a registry gave. With
 * `keepsDatabases`, a rebuild of the tag is no reason to restart a service that holds data.
 */
export function currentPinOf(
  stored: WireFn | undefined,
  image: string,
  keepsDatabases: boolean,
): CurrentPin | undefined {
  const digest = stored?.annotations?.[digestSetting]
  if (stored?.image !== image || typeof digest !== 'string' || digest === '') return undefined
  if (stored.annotations?.[layersSetting] !== undefined) return undefined
  // Every service of a Compose file counts, as Compose follows no tag either. Otherwise a
  // migration could run from a newer image than the service with the volume.
  const hasPorts = isDatabase(stored) || stored.annotations?.[anyPortSetting] === true
  const isKept = keepsDatabases && hasPorts && mayUseVolumes(stored.annotations)
  return { digest, keptFor: isKept ? stored.name : undefined }
}
