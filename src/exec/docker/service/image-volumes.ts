/** Compares the `VOLUME` paths of an image with everything that its container mounts. Pure. */

import {
  type DeclaredVolumes,
  imageVolumeWarnings,
  uncoveredVolumes,
  whyVolumeIsHidden,
} from '../../../model/images/volumes.ts'
import { isMountTarget } from '../../../model/settings/container-setting-types.ts'
import type { StartSpec } from '../../driver.ts'
import type { MountPoint } from '../../files/volume.ts'

/** What a service mounts besides its volume. */
export function otherMountsOf({ service, files, secretFiles = [] }: StartSpec): MountPoint[] {
  return [
    ...(service?.tmpfs ?? []).map(path => ({ path })),
    ...(files?.mounts ?? []).map(({ target, isFile }) => ({ path: target, isFile })),
    ...secretFiles.map(({ target }) => ({ path: target, isFile: true })),
  ]
}

/** Explains why the container would lose files that its settings appear to keep, if it would. */
export function whyFilesAreLost(spec: StartSpec, image: DeclaredVolumes): string | undefined {
  const { paths = [], mounts = [] } = spec.volume ?? {}
  const unmounted = withoutMounted(spec, image)
  const [unkept] = spec.service?.imageVolumes
    ? uncoveredVolumes(unmounted, paths).filter(isMountTarget)
    : []
  if (unkept !== undefined)
    return `the image's VOLUME ${unkept} would not be kept; deploy this image with fnd deploy, or mount a named volume there`
  return whyVolumeIsHidden(
    unmounted,
    paths,
    mounts.map(({ target }) => target),
  )
}

export function volumeWarningsOf(spec: StartSpec, image: DeclaredVolumes): string[] {
  return imageVolumeWarnings(withoutMounted(spec, image), spec.volume?.paths)
}

function withoutMounted(spec: StartSpec, image: DeclaredVolumes): DeclaredVolumes {
  const named = spec.volume?.mounts?.map(({ target }) => target) ?? []
  const others = otherMountsOf(spec).map(({ path }) => path)
  return { ...image, volumes: uncoveredVolumes(image, [...named, ...others]) }
}
