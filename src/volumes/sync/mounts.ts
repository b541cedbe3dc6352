/**
 * Prepares the mounts that have the project's files or a subpath. The caller holds the gate's lock.
 */

import { relative } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { readFilePermissions } from '../../exec/docker/service/file-permissions.ts'
import type { FnSpec } from '../../exec/driver.ts'
import type { MountPoint } from '../../exec/files/volume.ts'
import { bundlePathOf } from '../../model/images/mounted-files.ts'
import type { PlacedMount } from '../../model/named-volumes/layout.ts'
import { sourceOf } from '../directories.ts'
import type { VolumeGate } from '../gate.ts'
import type { MountDeps } from '../mount-deps.ts'
import type { SyncRequest } from './apply.ts'
import { isInside, joinPath } from './decide.ts'
import type { MountPlace, ProjectFiles } from './project-files.ts'
import { FileTree, nameOfText } from './tree.ts'

export interface MountContext {
  readonly spec: FnSpec
  /** The directory of an epoch, or a copy. */
  readonly dir: string
  readonly gate: VolumeGate
  /** All mounts of the container. */
  readonly points: readonly MountPoint[]
}

export interface ActiveMount extends PlacedMount {
  /** Set if the project's files are applied to the mount. */
  readonly files?: ProjectFiles
}

/** The named volumes that this version of a service mounts. Rejects with `FndError`. */
export async function findActiveMounts(
  { cluster }: MountDeps,
  { volume, service }: FnSpec,
): Promise<ActiveMount[]> {
  const mounts = volume?.mounts ?? []
  const hash = mounts.some(one => one.isSynced) ? service?.files : undefined
  const manifest = hash === undefined ? undefined : (await cluster.replicator.ensure(hash)).manifest
  const targets = manifest?.kind === 'files' ? manifest.mounts.map(one => one.target) : []
  return mounts.flatMap((mount): ActiveMount[] => {
    const index = mount.isSynced ? targets.indexOf(mount.target) : -1
    if (hash === undefined || index < 0) return mount.needsFiles ? [] : [mount]
    const treesDir = cluster.store.bundles.trees.layout.dir
    return [{ ...mount, files: { treesDir, hash, path: bundlePathOf(mount, index) } }]
  })
}

export function placeOf(
  { spec, dir, gate, points, scratch }: MountContext & { readonly scratch: string },
  mount: PlacedMount,
): MountPlace {
  const { subpath = '', target, ignored = [] } = mount
  const inner = points
    .filter(({ path }) => path.startsWith(`${target}/`))
    .map(({ path }) => relative(target, path))
  const running = gate.mounts.filter(one => one.dir === mount.dir)
  return {
    source: sourceOf(dir, mount.dir),
    subpath: nameOfText(subpath),
    key: `${spec.fnName}:${target}`,
    covered: [...inner, ...ignored].map(path => nameOfText(joinPath(subpath, path))).sort(),
    mounted: running.map(one => nameOfText(one.subpath ?? '')),
    scratch,
  }
}

export function freezeWritersOf(gate: VolumeGate, { dir }: PlacedMount): Promise<AsyncDisposable> {
  return gate.freezeWriters(other => other.dir === dir && !other.isReadOnly)
}

/**
 * The daemon follows links in the source of a mount, also to files of the host. So whatever could
 * put a link on the way to a subpath stays frozen from the check until the container has started.
 */
export function freezeWritersAbove(
  gate: VolumeGate,
  mounts: readonly PlacedMount[],
): Promise<AsyncDisposable> {
  return gate.freezeWriters(({ dir, subpath: outer = '', isReadOnly }) => {
    const below = mounts.filter(({ subpath = '' }) => subpath !== outer && isInside(subpath, outer))
    return !isReadOnly && below.some(one => one.dir === dir)
  })
}

export async function syncProjectFiles(
  { dirs, exec: { docker } }: MountDeps,
  context: MountContext,
  mount: ActiveMount,
): Promise<void> {
  const { files, target, isReadOnly } = mount
  if (files === undefined) return
  const { spec, gate } = context
  const image = await docker.images.ensure(spec)
  await using scratch = dirs.scratch()
  const place = placeOf({ ...context, scratch: scratch.dir }, mount)
  const ofOwners = [image.id, image.user, isReadOnly, spec.service?.fileModes]
  const inputs = JSON.stringify([files.hash, place.subpath, place.covered, ofOwners])
  const request: SyncRequest = { ...place, files, version: Bun.SHA256.hash(inputs, 'hex') }
  const work = await dirs.run('findSyncWork', request)
  if (work === undefined) return
  if (work === 'recheck') {
    await using _ = await freezeWritersOf(gate, mount)
    return await dirs.run('recheckConflicts', place)
  }
  const { idOffsets: root } = await docker.engine.facts()
  const permissions = await docker.driver.withServices(services =>
    services.readImage(image, reader => readFilePermissions(spec, image, reader)),
  )
  dirs.checkRoom()
  await using _ = await freezeWritersOf(gate, mount)
  await dirs.run('applyProjectFiles', request, { ...permissions, target, isReadOnly, root })
}

/** Creates a missing subpath as a directory. Returns whether it is a file. Throws `FndError`. */
export function prepareSubpath(dir: string, mount: PlacedMount): boolean {
  if (mount.subpath === undefined) return false
  const [tree, path] = [new FileTree(sourceOf(dir, mount.dir)), nameOfText(mount.subpath)]
  const stats = tree.isBlocked(path) ? undefined : (tree.statsOf(path) ?? tree.makeDirectory(path))
  if (stats?.isFile() || stats?.isDirectory()) return stats.isFile()
  const detail =
    `${mount.name}/${mount.subpath} cannot be mounted at ${mount.target}, because a link or a ` +
    'special file is on its path; remove that with fnd volumes rm'
  throw new FndError('volume-refused', { detail })
}
