/** The files of a project that the containers of a service get, beside their image. Pure. */
import * as is from '../../base/shape.ts'
import { isMountTarget } from '../settings/container-setting-types.ts'

export const filesSetting = 'fnd.io/files'
/**
 * A secret whose name has this prefix never becomes an environment variable. No deploy removes such
 * a secret, because a rollback may bring back the version that mounts it.
 */
export const fileSecretPrefix = 'file.'
export const fileMountsMax = 100

export type FileMount = is.Infer<typeof isFileMount>
const isFileMount = is.object({
  target: is.where(is.text, isMountTarget),
  isReadOnly: is.boolean,
  /** The result of `volumePathOf`, for files that are synced with a named volume. */
  volume: is.optional(is.text),
})

export const areFileMounts = is.where(is.array(isFileMount), all => all.length <= fileMountsMax)

/** The manifest of the bundle that `fnd.io/files` names. */
export interface FilesManifest {
  readonly version: 1
  readonly kind: 'files'
  readonly mounts: readonly FileMount[]
  /** Some links leave the bundle. They have a meaning only inside a container. */
  readonly hasOuterLinks?: true
}

/**
 * Where the bundle has the file or folder of a mount. Each has a parent of its own, so that what a
 * container writes to it can be measured, and reported under the name that the container sees.
 */
export function bundlePathOf({ target }: Pick<FileMount, 'target'>, index: number): string {
  return `${index}/${target.split('/').at(-1)}`
}

export function volumePathOf(name: string, subpath: string | undefined): string {
  return subpath === undefined ? name : `${name}/${subpath}`
}
