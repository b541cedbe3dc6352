/** Prepares the named volumes of a container. The caller holds the lock of their gate. */

import { chmodSync, existsSync, lstatSync, readdirSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import type { DockerRuntime } from '../../exec/docker/open.ts'
import { readFilePermissions } from '../../exec/docker/service/file-permissions.ts'
import type { FnSpec } from '../../exec/driver.ts'
import type { MountPoint, VolumeDir } from '../../exec/files/volume.ts'
import { hostIdsOf } from '../../model/images/file-modes.ts'
import { isWithin } from '../../model/volumes/volume-settings.ts'
import type { Directories } from '../directories.ts'
import type { VolumeGate } from '../gate.ts'
import { setOwner } from '../sync/tree.ts'
import {
  addMountPoint,
  beginFill,
  hasUnfinishedFill,
  isUnfilled,
  lacksMountPoint,
} from './filling.ts'
import { copyFromImage } from './image-seed.ts'
import { moveUnlessTaken } from './nesting.ts'

export interface NamedMountDeps {
  readonly dirs: Directories
  readonly docker: DockerRuntime
  readonly gate: VolumeGate
  /** The directory of an epoch, or a copy. */
  readonly dir: string
}

/** As in Docker, an empty volume gets what the image has at the mount point, with its owner. */
export async function fillIfEmpty(
  { dirs, docker, gate, dir }: NamedMountDeps,
  spec: FnSpec,
  { path, source, isReadOnly = false }: VolumeDir,
): Promise<void> {
  if (hasUnfinishedFill(source)) {
    await using _ = await gate.freezeWriters()
    await dirs.run('finishFill', source)
  }
  // A running service had its chance to fill the volume when it started, and its entry point may
  // have chosen another owner since.
  if (existsSync(source) && (gate.isUsedBy(spec.fnName) || !isUnfilled(source))) return
  await using scratch = dirs.scratch(dir)
  const draft = join(scratch.dir, 'image')
  const isOfImage = await copyFromImage(docker, { spec, path, draft, isReadOnly, dirs })
  const hasFiles = readdirSync(draft).length > 0
  if (hasFiles) await dirs.run('syncFileSystem', scratch.dir)
  if (!existsSync(source) && moveUnlessTaken(draft, source)) return
  const [present, wanted] = [lstatSync(source), lstatSync(draft)]
  const roots = [0, (await docker.engine.facts()).idOffsets.uid]
  const isUnclaimed = roots.includes(present.uid) && (present.mode & 0o777) === 0o755
  const differs = (['uid', 'gid', 'mode'] as const).some(key => present[key] !== wanted[key])
  // A web server must not take ownership of an empty directory from the app that will write there.
  if (!hasFiles && !(differs && (isUnclaimed || (isOfImage && !isReadOnly)))) return
  await using _ = await gate.freezeWriters()
  if (!isUnfilled(source)) return
  beginFill(draft, source)
  await dirs.run('finishFill', source)
}

/** Applies the entry of `file_modes` for the mount point, for as long as the volume is empty. */
export async function applyStatedMode(
  docker: DockerRuntime,
  spec: FnSpec,
  { path, source, isReadOnly }: VolumeDir,
): Promise<void> {
  if (isReadOnly || spec.service?.fileModes?.[path] === undefined || !isUnfilled(source)) return
  const image = await docker.images.ensure(spec)
  const { permissions } = await docker.driver.withServices(services =>
    services.readImage(image, files => readFilePermissions(spec, image, files)),
  )
  const { mode, owner, isDefaultOwner } = permissions.find(one => one.path === path) ?? {}
  const { idOffsets } = await docker.engine.facts()
  if (owner !== undefined && !isDefaultOwner) setOwner(source, hostIdsOf(owner, idOffsets))
  if (mode !== undefined) chmodSync(source, mode)
}

/** `points` are all mounts of the container, including `volumes`. */
export async function addMountPoints(
  gate: VolumeGate,
  volumes: readonly VolumeDir[],
  points: readonly MountPoint[],
): Promise<void> {
  const innermostFirst = points.toSorted((a, b) => b.path.length - a.path.length)
  const missing = points.flatMap(({ path, isFile = false }) => {
    const outer = innermostFirst.find(one => isWithin(dirname(path), one.path))
    const volume = volumes.find(one => one.path === outer?.path)
    if (volume === undefined) return []
    const below = relative(volume.path, path)
    return lacksMountPoint(volume.source, below) ? { dir: volume.source, below, isFile } : []
  })
  if (missing.length === 0) return
  await using _ = await gate.freezeWriters()
  for (const { dir, below, isFile } of missing) addMountPoint(dir, below, isFile)
}
