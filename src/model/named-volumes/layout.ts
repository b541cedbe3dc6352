/** Where the named volumes of a service are stored. The server records this with it. Pure. */

import * as is from '../../base/shape.ts'
import { isMountTarget, structure } from '../container-setting-types.ts'

/** Its encoded form is the name of a directory. */
const isDirectory = is.where(
  is.text,
  dir => /^:?[\w.@+/-]{1,80}$/.test(dir) && !/(^|\/)\.\.?(\/|$)/.test(dir),
)

/** The directory of each named volume in the row that has it. */
export type DirsByName = is.Infer<typeof isDirsByName>
export const isDirsByName = is.record(isDirectory)

export type PlacedMount = is.Infer<typeof isPlacedMount>
const isPlacedMount = is.object({
  name: is.text,
  /** From `newDirOf`, or the path of `--volume` whose files the name has taken over. */
  dir: isDirectory,
  target: is.where(is.text, isMountTarget),
  isReadOnly: is.boolean,
  /** It keeps a `VOLUME` of the image, under a name that fnd has chosen. */
  isOfImage: is.optional(is.boolean),
})

export type VolumeLayout = is.Infer<typeof isLayout>
const isLayout = is.object({
  /** The name of the row, without its app. It is that of a present or former service. */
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
