/** Describes what mounts a volume, for the command line and the console. Pure. */
import type { WireVolume } from '../../wire/volumes.ts'

/** The functions that mount the volume, as `app/function`. */
export function usersOf({ function: name, paths }: WireVolume): string[] {
  const all = paths
    .filter(({ mounted }) => mounted)
    .flatMap(({ mounts }) => mounts?.map(one => one.function) ?? name)
  return [...new Set(all)].sort()
}

export function pathsText({ paths }: WireVolume): string {
  const texts = paths.map(({ path, mounted, mounts }) => {
    if (!mounted) return `${path} (not mounted)`
    const places = mounts?.map(
      one => `${one.function.split('/')[1]}:${one.target}${one.read_only ? ':ro' : ''}`,
    )
    return places === undefined ? path : `${path} (${places.sort().join(' ')})`
  })
  return texts.join(', ')
}
