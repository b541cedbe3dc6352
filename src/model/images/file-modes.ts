/** The modes and owners of mounted files, which a bundle does not store. Pure. */

import * as is from '../../base/shape.ts'
import { structure } from '../settings/container-setting-types.ts'

export const fileModesMax = 100

const isOwner = is.where(is.text, text => /^\d{1,9}:\d{1,9}$/.test(text))

export type FileMode = is.Infer<typeof isFileMode>
export const isFileMode = is.object({
  /** Three octal digits. A folder passes its mode on, but makes no file executable. */
  mode: is.optional(is.where(is.text, text => /^0?[0-7]{3}$/.test(text))),
  /** `uid:gid`. A folder passes its owner on to everything in it. */
  owner: is.optional(isOwner),
  /** The owner if neither `owner` nor the image names one. */
  default_owner: is.optional(isOwner),
  /** `mode` and `owner` are not adapted to a container that does not start as root. */
  exact: is.optional(is.boolean),
})

/** The keys are paths in the container. */
export type FileModes = Readonly<Record<string, FileMode>>

export const fileModeMap = structure<FileModes>(
  `a map of up to ${fileModesMax} absolute paths to a mode such as 600 and an owner such as 999:999`,
  is.where(is.record(isFileMode), all => {
    const paths = Object.keys(all)
    return paths.length <= fileModesMax && paths.every(path => /^\/.*[^/]$/s.test(path))
  }),
)

export interface Ids {
  readonly uid: number
  readonly gid: number
}

export interface Permission {
  readonly path: string
  readonly mode?: number | undefined
  readonly owner?: Ids | undefined
  /** The owner applies only to a new file, because another service may need the present owner. */
  readonly isDefaultOwner?: boolean | undefined
}

/** All ids are those inside the container. */
export interface FilePermissions {
  readonly user: Ids
  readonly permissions: readonly Permission[]
}

export interface ImageUsers {
  /** The user as which the container starts. */
  readonly user: Ids
  /** The owner of the image's data directory. A database's entry point changes to that user. */
  readonly dataOwner: Ids | undefined
}

/** Gives each entry an owner with which the container can use it. Parents come first. */
export function permissionsOf(modes: FileModes, { user, dataOwner }: ImageUsers): Permission[] {
  const sorted = Object.entries(modes).sort(([a], [b]) => (a < b ? -1 : 1))
  return sorted.map(([path, entry]): Permission => {
    const mode = entry.mode === undefined ? undefined : Number.parseInt(entry.mode, 8)
    const stated = idsOf(entry.owner)
    const isPrivate = mode !== undefined && (mode & 0o007) === 0
    if (stated === undefined && !isPrivate) return { path, mode }
    if (entry.exact && (stated !== undefined || user.uid !== 0))
      return { path, mode, owner: stated ?? user }
    if (user.uid !== 0 && stated?.uid !== user.uid) {
      // PostgreSQL accepts a key that its group can read only if root owns it.
      const own = isPrivate ? mode & 0o700 : mode
      return { path, mode: own, owner: user, isDefaultOwner: stated !== undefined }
    }
    const owner = stated ?? dataOwner
    if (owner !== undefined) return { path, mode, owner }
    return { path, mode, owner: idsOf(entry.default_owner), isDefaultOwner: true }
  })
}

/** Combines the entry of a path with those of the folders above it. */
export function permissionAt(
  all: readonly Permission[],
  path: string,
  defaultMode: number,
): Permission {
  const covering = all.filter(one => `${path}/`.startsWith(`${one.path}/`))
  const nearest = covering.findLast(one => one.mode !== undefined)
  const mask = nearest?.path === path ? 0o777 : defaultMode | 0o666
  const mode = nearest?.mode === undefined ? undefined : nearest.mode & mask
  return { ...covering.findLast(one => one.owner !== undefined), path, mode }
}

/** Returns the entries for one mount. A nested mount inherits nothing from the outer mount. */
export function permissionsWithin(all: readonly Permission[], target: string): Permission[] {
  return all.filter(({ path }) => `${path}/`.startsWith(`${target}/`))
}

/** Translates the ids of a container into those of its host, which differ with `userns-remap`. */
export function hostIdsOf({ uid, gid }: Ids, root: Ids): Ids {
  return { uid: root.uid + uid, gid: root.gid + gid }
}

export function idsOf(text: string | undefined): Ids | undefined {
  const [uid, gid] = text?.split(':').map(Number) ?? []
  return uid === undefined || gid === undefined ? undefined : { uid, gid }
}
