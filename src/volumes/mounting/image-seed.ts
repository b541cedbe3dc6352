/** Gives a new volume the files and the owner that a service's image has at its path. */

import { chmod, chown, lstat, mkdir, readdir } from 'node:fs/promises'
import type { DockerRuntime } from '../../exec/docker/open.ts'
import type { ImageFiles } from '../../exec/docker/service/image-files.ts'
import type { UserIds } from '../../exec/docker/service/plan.ts'
import type { FnSpec } from '../../exec/driver.ts'
import { targetOf } from '../../model/images/volumes.ts'
import { unpackInto } from '../copying/unpack.ts'
import type { Directories } from '../directories.ts'

export interface ImageSeed {
  readonly spec: FnSpec
  readonly path: string
  /** The directory to create. */
  readonly draft: string
  readonly isReadOnly?: boolean
  readonly dirs: Pick<Directories, 'checkRoom' | 'writeBatch'>
}

/** Returns whether the image has prepared the path. Rejects with `FndError` or a system error. */
export async function copyFromImage(
  docker: DockerRuntime,
  { spec, path, draft, isReadOnly, dirs }: ImageSeed,
): Promise<boolean> {
  const image = await docker.images.ensure(spec)
  await mkdir(draft)
  // fnd's umask would lock out a user that the entry point changes to.
  await chmod(draft, 0o755)
  const copy = async (files: ImageFiles) => {
    const { idOffsets } = await docker.engine.facts()
    const withOwners = process.geteuid?.() === 0
    const archive = await files.archiveOf(`${targetOf(image, path)}/.`)
    if (archive !== undefined) {
      const admit = () => dirs.checkRoom()
      const options = { admit, write: dirs.writeBatch, withOwners, idOffsets, isImage: true }
      await unpackInto(archive, draft, options).finally(() => archive.destroy())
    }
    // Unless the image has prepared the directory, its user must be able to write there.
    const isOwnedByRoot = [0, idOffsets.uid].includes((await lstat(draft)).uid)
    if ((withOwners && !isOwnedByRoot) || (await readdir(draft)).length > 0) return true
    if (!withOwners || isReadOnly) return false
    const { uid, gid } = await userOf(docker, spec.service?.user ?? image.user, files)
    await chown(draft, uid, gid)
    return false
  }
  return docker.driver.withServices(all => all.readImage(image, copy))
}

/** The ids that the image's user has on this machine. Rejects with `FndError`. */
export async function findImageUser(docker: DockerRuntime, spec: FnSpec): Promise<UserIds> {
  const image = await docker.images.ensure(spec)
  return docker.driver.withServices(all =>
    all.readImage(image, files => userOf(docker, spec.service?.user ?? image.user, files)),
  )
}

async function userOf(
  { engine }: DockerRuntime,
  user: string,
  files: ImageFiles,
): Promise<UserIds> {
  const { idOffsets } = await engine.facts()
  const { uid, gid } = await files.idsOf(user)
  return { uid: uid + idOffsets.uid, gid: gid + idOffsets.gid }
}
