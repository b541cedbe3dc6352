/** Compares the `VOLUME` paths of an image with the paths of its function's volume. */
import { posix } from 'node:path'
import { shellWord } from '../../base/shell-word.ts'
import { isWithin, volumeFlagsWith } from '../volumes/volume-settings.ts'

export interface DeclaredVolumes {
  readonly volumes: readonly string[]
  readonly workingDir: string
}

/**
 * Returns the image's `VOLUME` paths that are not in `paths`. Docker mounts a temporary volume at
 * each of them, even inside another mount.
 */
export function uncoveredVolumes(image: DeclaredVolumes, paths: readonly string[] = []): string[] {
  const targets = paths.map(path => targetOf(image, path))
  return image.volumes.map(path => posix.resolve('/', path)).filter(one => !targets.includes(one))
}

/** Explains why the volume would miss files that it appears to keep, if it would. */
export function whyVolumeIsHidden(
  image: DeclaredVolumes,
  paths: readonly string[] = [],
  namedTargets: readonly string[] = [],
): string | undefined {
  for (const inner of uncoveredVolumes(image, paths)) {
    const named = namedTargets.find(target => isWithin(inner, target))
    if (named !== undefined)
      return `the image's VOLUME ${inner} would not be kept inside ${named}; mount a named volume there, or pass --keep-image-volumes`
    const outer = paths.find(path => isWithin(inner, targetOf(image, path)))
    if (outer === undefined) continue
    return `the image's VOLUME ${inner} would not be kept inside ${outer}; use --volume ${shellWord(inner)}`
  }
  return undefined
}

/** Warns of data that the volume does not keep, and of code that it keeps across deploys. */
export function imageVolumeWarnings(
  image: DeclaredVolumes,
  paths: readonly string[] = [],
): string[] {
  const warnings = uncoveredVolumes(image, paths).map(
    path =>
      `the image's VOLUME ${path} is discarded whenever its container stops; keep it with ${volumeFlagsWith(paths, shellWord(path))}`,
  )
  const hasWorkingDir = (path: string): boolean =>
    isWithin(targetOf(image, '.'), targetOf(image, path))
  const covering = paths.find(hasWorkingDir)
  // An image whose `WORKDIR` is in its own `VOLUME`, as in a database, expects it to be kept.
  if (covering === undefined || image.volumes.some(hasWorkingDir)) return warnings
  return [
    ...warnings,
    `the volume ${covering} contains the image's WORKDIR, so deploys do not update it; ` +
      'if it has code, give the data a directory of its own',
  ]
}

/** Where a container sees a path of its volume. */
export function targetOf({ workingDir }: DeclaredVolumes, path: string): string {
  return posix.resolve('/', workingDir, path)
}
