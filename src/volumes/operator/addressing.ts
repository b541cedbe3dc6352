/** Translates between the paths that operators write and the directories of a volume. Pure. */

import { posix } from 'node:path'
import { FndError } from '../../base/errors.ts'
import type { SyncReport } from '../../model/named-volumes/sync-report.ts'
import type { Volume } from '../../model/volumes/volume.ts'
import { isWithin, mountedDirsOf, mountsOf } from '../../model/volumes/volume-settings.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { WireVolume } from '../../wire/volumes.ts'

/**
 * Maps each volume name to its directory. Mounted names come first, and are included even if the
 * volume's row does not have them yet.
 */
export function namedDirsOf(
  { names = {} }: Volume,
  members: readonly FnRoute[],
): Map<string, string> {
  const mounted = members
    .flatMap(mountsOf)
    .flatMap(({ name, dir }) => (name === undefined ? [] : [[name, dir] as const]))
  return new Map([...mounted, ...Object.entries(names)])
}

/**
 * `path` is as the function `user` sees it, or begins with a name. The result begins with a
 * directory. Throws `FndError` if a volume with names has no such directory.
 */
export function storedPathOf(
  volume: Volume,
  members: readonly FnRoute[],
  user: string,
  path: string,
): string {
  const named = namedDirsOf(volume, members)
  if (named.size === 0) return path
  const seen = members
    .filter(({ fn }) => fn.name === user)
    .flatMap(mountsOf)
    .sort((a, b) => b.target.length - a.target.length)
    .map(({ target, dir, subpath = '' }) => [target, posix.join(dir, subpath)] as const)
  const stored = [...mountedDirsOf(members), ...Object.keys(volume.last?.sizes ?? {})]
  const all = [...seen, ...named, ...stored.map(dir => [dir, dir] as const)]
  const clean = posix.normalize(path)
  const found = all.find(([start]) => isWithin(clean, start))
  if (found !== undefined) return found[1] + clean.slice(found[0].length)
  const starts = [...new Map([...seen, ...named]).keys()].join(' or ')
  throw outsideError(path, starts)
}

/** `sizes` are the bytes by directory. */
export function wirePathsOf(
  volume: Volume,
  members: readonly FnRoute[],
  sizes: ReadonlyMap<string, number>,
  syncs: ReadonlyMap<string, SyncReport> = new Map(),
): WireVolume['paths'] {
  const named = [...namedDirsOf(volume, members)]
  const mounted = mountedDirsOf(members)
  const dirs = new Set([...mounted, ...sizes.keys()])
  return Array.from(dirs, dir => {
    const common = { path: dir, bytes: sizes.get(dir) ?? 0, mounted: mounted.includes(dir) }
    if (named.length === 0) return common
    const [name = dir] = named.find(one => one[1] === dir) ?? []
    const mounts = members.flatMap(route =>
      mountsOf(route)
        .filter(one => one.dir === dir)
        .filter((one, at, all) => all.findIndex(({ target }) => target === one.target) === at)
        .map(({ target, isReadOnly, subpath }) => ({
          function: `${route.app.name}/${route.fn.name}`,
          target,
          read_only: isReadOnly,
          ...(subpath && { subpath }),
        })),
    )
    const sync = syncs.get(dir)
    // A relative path of `--volume` can look like a name.
    return { ...common, path: dirs.has(name) ? dir : name, mounts, ...(sync && { sync }) }
  })
}

/** Splits a path that begins with a volume directory into its components below `files`. */
export function namesOf(path: string, volumePaths: readonly string[]): string[] {
  const clean = `${posix.normalize(path)}/`
  const top = volumePaths.find(one => clean.startsWith(`${one}/`))
  if (top === undefined || path.includes('\0')) {
    const tops = [...new Set(volumePaths)].join(' or ') || 'a directory of --volume'
    throw outsideError(path, tops)
  }
  return [encodeURIComponent(top), ...clean.slice(top.length).split('/').filter(Boolean)]
}

/**
 * Sorts paths so that the innermost one matches first. After a volume is narrowed, its former path
 * still exists and holds everything except the new, inner path.
 */
export function innermostFirst(paths: readonly string[]): string[] {
  return paths.toSorted((a, b) => b.length - a.length)
}

export function isEncodedPath(name: string): boolean {
  try {
    const path = decodeURIComponent(name)
    return encodeURIComponent(path) === name && !path.split('/').includes('..')
  } catch {
    return false
  }
}

function outsideError(path: string, starts: string): FndError {
  const detail = `${path} is outside the volume; the path must begin with ${starts}`
  return new FndError('volume-not-found', { detail })
}
