/** Where a service's named volumes are stored. The server records this in an annotation. Pure. */

import * as is from '../../base/shape.ts'
import { isMountTarget, structure } from '../settings/container-setting-types.ts'

/** A `--volume` path or a result of `newDirOf`. Its encoded form is the name of a directory. */
const isDirectory = is.where(
  is.text,
  dir => /^:?[\w.@+/-]{1,80}$/.test(dir) && !/(^|\/)\.\.?(\/|$)/.test(dir),
)

/** The directory of each named volume in the row that has it. */
export type DirsByName = is.Infer<typeof isDirsByName>
export const isDirsByName = is.record(isDirectory)

export const isSubpath = is.where(
  is.text,
  path => /^\P{Cc}{1,1024}$/u.test(path) && !/(?:^|\/)\.{0,2}(?:\/|$)|:/.test(path),
)

type VolumeOptions = is.Infer<typeof isVolumeOptions>
const isVolumeOptions = is.object({
  subpath: is.optional(isSubpath),
  sync: is.optional(is.boolean),
  ignore: is.optional(is.array(isSubpath)),
})

export const volumeOptionsMap = structure<Readonly<Record<string, VolumeOptions>>>(
  'a map of mount points to sync, subpath and ignore, with relative paths that have no colon',
  is.record(isVolumeOptions),
)

export type PlacedMount = is.Infer<typeof isPlacedMount>
const isPlacedMount = is.object({
  name: is.text,
  /** From `newDirOf`, or the path of `--volume` whose files the name has taken over. */
  dir: isDirectory,
  target: is.where(is.text, isMountTarget),
  isReadOnly: is.boolean,
  /** The mount keeps a `VOLUME` of the image, under a name that fnd has chosen. */
  isOfImage: is.optional(is.boolean),
  /** The file or directory of the volume that is mounted, instead of the whole volume. */
  subpath: is.optional(isSubpath),
  /** The service's `files` at the same target are applied to the volume. */
  isSynced: is.optional(is.boolean),
  /** The paths below the mount point to which the service's `files` are not applied. */
  ignored: is.optional(is.array(isSubpath)),
  /**
   * The mount came together with its `files`, so a version without them does not have it. A
   * rollback leaves volumes alone, but must remove a configuration file that a deploy has added.
   */
  needsFiles: is.optional(is.boolean),
})

export type VolumeLayout = is.Infer<typeof isLayout>
const isLayout = is.object({
  /** The name of the volume's row without its app, which is a present or former service's name. */
  volume: is.where(is.text, name => /^[^/]{1,255}$/.test(name)),
  mounts: is.array(isPlacedMount),
})

export const volumeLayout = structure<VolumeLayout>('a volume and a list of mounts', isLayout)

export const imageVolumeMap = structure<Readonly<Record<string, boolean>>>(
  'a map of paths to true or false',
  is.record(is.boolean),
)

/** No path of `--volume` has a colon, so the two kinds of directory never collide. */
export function newDirOf(name: string): string {
  return `:${name}`
}

export function dirsByNameOf(mounts: readonly PlacedMount[]): DirsByName {
  return Object.fromEntries(mounts.map(({ name, dir }) => [name, dir]))
}
