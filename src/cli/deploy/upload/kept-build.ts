/**
 * A build without a cache gives another image for the same sources. Deploying that image would
 * restart a database at every push from CI, so a service with state keeps the one it has. Pure.
 */

import { layersSetting, sourceHashKey } from '../../../model/images/stored-image.ts'
import { digestSetting } from '../../../model/settings/settings.ts'
import { imageVolumesSetting, mountsVolume } from '../../../model/volumes/volume-settings.ts'
import type { WireFn } from '../../../wire/objects.ts'
import { isDatabase } from '../../objects.ts'
import type { BuildInputs } from '../build/inputs.ts'

/** Identifies a build that an earlier build of the same sources may replace. */
export interface RepeatedBuild {
  readonly fnName: string
  readonly sourceHash: string
}

export interface KeptBuild {
  readonly digest: string
  /** Undefined if the image is in a registry. */
  readonly layers: string | undefined
  /** The image's `VOLUME` paths, if an earlier deploy has recorded them. */
  readonly volumes: readonly string[] | undefined
}

/** Nothing is stored about a build secret, so a deploy cannot tell whether one has changed. */
export function mayKeepBuild({ usesCache, secrets }: BuildInputs, updatesImages = false): boolean {
  return usesCache && !updatesImages && secrets.length === 0
}

/**
 * Services that share a build have the same image name. They follow the one with state, so that a
 * migration never runs from another image than its server.
 */
export function findKeptBuild(
  stored: readonly WireFn[],
  build: RepeatedBuild & { readonly image: string; readonly isPushed: boolean },
): KeptBuild | undefined {
  const holders = stored.filter(
    fn =>
      (mountsVolume(fn.annotations) || isDatabase(fn)) &&
      fn.image === build.image &&
      fn.annotations?.[sourceHashKey] === build.sourceHash,
  )
  const holder = holders.find(({ name }) => name === build.fnName) ?? holders[0]
  const annotations = holder?.annotations ?? {}
  const digest = annotations[digestSetting]
  const layers = annotations[layersSetting] as string | undefined
  if (typeof digest !== 'string' || build.isPushed !== (layers === undefined)) return undefined
  const volumes = annotations[imageVolumesSetting]
  return { digest, layers, volumes: volumes ? Object.keys(volumes) : undefined }
}
