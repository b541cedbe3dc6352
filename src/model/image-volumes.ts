/** Compares the `VOLUME` paths of an image with the paths of its function's volume. */
import { posix } from 'node:path'
import { shellWord } from '../base/shell-word.ts'
import { isWithin } from './volume-settings.ts'

export interface DeclaredVolumes {
  readonly volumes: readonly string[]
  readonly workingDir: string
}

/** Docker mounts a temporary volume at each of these, even inside another mount. */
export function uncoveredVolumes(image: DeclaredVolumes, paths: readonly string[] = []): string[] {
  const targets = paths.map(path => targetOf(image, path))
  return image.volumes.map(path => posix.resolve('/', path)).filter(one => !targets.includes(one))
}

/** Explains why the volume would miss files that it appears to keep, if it would. */
export function whyVolumeIsHidden(
  image: DeclaredVolumes,
  paths: readonly string[] = [],
): string | undefined {
  for (const inner of uncoveredVolumes(image, paths)) {
    const outer = paths.find(path => isWithin(inner, targetOf(image, path)))
    if (outer === undefined) continue
    return `the image's VOLUME ${inner} would not be kept inside ${outer}; use --volume ${shellWord(inner)}`
  }
  return undefined
}

export function uncoveredVolumeText(path: string): string {
  return `the image's VOLUME ${path} is discarded whenever its container stops; keep it with --volume ${shellWord(path)}`
}

/** Where a container sees a path of its volume. */
export function targetOf({ workingDir }: DeclaredVolumes, path: string): string {
  return posix.resolve('/', workingDir, path)
}
