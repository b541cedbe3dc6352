/**
 * Prepares the mounts that have the project's files or a subpath. The caller holds the gate's lock.
 */

import { FndError } from '../../base/errors.ts'
import { readFilePermissions } from '../../exec/docker/service/file-permissions.ts'
import type { FnSpec } from '../../exec/driver.ts'
import type { MountPoint } from '../../exec/files/volume.ts'
import { type ActiveMount, activeMountsOf } from '../../model/named-volumes/active.ts'
import type { PlacedMount } from '../../model/named-volumes/layout.ts'
import { pointsBelow } from '../../model/named-volumes/wanted-files.ts'
import { membersOf, mountsOf, type StoredFn } from '../../model/volumes/volume-settings.ts'
import { sourceOf } from '../directories.ts'
import type { VolumeGate } from '../gate.ts'
import type { MountDeps } from '../mounting/mount-deps.ts'
import type { SyncRequest } from './apply.ts'
import { isInside } from './decide.ts'
import type { MountPlace } from './project-files.ts'
import { FileTree, nameOfText } from './tree.ts'
import { findFilesToStartWith, viewOf } from './wanted.ts'

export interface MountContext {
  readonly spec: FnSpec
  /** The directory of an epoch, or a copy. */
  readonly dir: string
  readonly gate: VolumeGate
  /** All mounts of the container. */
  readonly points: readonly MountPoint[]
  /** The start is a trial or a release command, which comes before its version is stored. */
  readonly isUnstored?: boolean | undefined
}

/** The named volumes that this version of a service mounts. Rejects with `FndError`. */
export async function findActiveMounts(
  { cluster }: MountDeps,
  { volume, service }: FnSpec,
): Promise<ActiveMount[]> {
  const mounts = volume?.mounts ?? []
  const hash = mounts.some(one => one.isSynced) ? service?.files : undefined
  const manifest = hash === undefined ? undefined : (await cluster.replicator.ensure(hash)).manifest
  return activeMountsOf(mounts, manifest?.kind === 'files' ? manifest.mounts : [])
}

/** The keys under which the sync state records the synced mounts of a named volume. */
export function liveKeysOf(members: readonly StoredFn[], dir: string): string[] {
  return members.flatMap(route =>
    mountsOf(route).flatMap(one =>
      one.dir === dir && one.isSynced ? keyOf(route.fn.name, one.target) : [],
    ),
  )
}

export function keyOf(service: string, target: string): string {
  return `${service}:${target}`
}

export function mountedPathsOf(gate: VolumeGate, dir: string): string[] {
  return gate.mounts.filter(one => one.dir === dir).map(one => nameOfText(one.subpath ?? ''))
}

export function placeOf(
  { spec, dir, gate, points, scratch }: MountContext & { readonly scratch: string },
  mount: PlacedMount,
): MountPlace {
  const { subpath = '', target, ignored = [] } = mount
  const inner = pointsBelow(
    target,
    points.map(({ path }) => path),
  )
  return {
    source: sourceOf(dir, mount.dir),
    ...viewOf(subpath, [...inner, ...ignored]),
    key: keyOf(spec.fnName, target),
    mounted: mountedPathsOf(gate, mount.dir),
    scratch,
    liveKeys: [],
  }
}

export function freezeWritersOf(
  gate: VolumeGate,
  { dir }: Pick<PlacedMount, 'dir'>,
): Promise<AsyncDisposable> {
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

/** Compares a mount with the wanted files, before its service starts. */
export async function syncProjectFiles(
  { cluster, dirs, exec: { docker } }: MountDeps,
  context: MountContext,
  mount: ActiveMount,
): Promise<void> {
  const { syncedPath: path, target, isReadOnly } = mount
  const { spec, gate, isUnstored } = context
  const hash = spec.service?.files
  if (path === undefined || hash === undefined) return
  const members = membersOf(spec.volume?.name ?? '', [...cluster.store.routes.all()])
  const image = await docker.images.ensure(spec)
  await using scratch = dirs.scratch(context.dir)
  const place = placeOf({ ...context, scratch: scratch.dir }, mount)
  const own = { hash, path, subpath: place.subpath, covered: place.covered }
  const request: SyncRequest = {
    ...place,
    liveKeys: liveKeysOf(members, mount.dir),
    files: await findFilesToStartWith(cluster, spec.appId, mount.name, { own, isUnstored }),
    // The key changes with a deploy, a rollback and `fnd restart`, but not with a crash or a move.
    version: [spec.lastingKey, image.id].join(),
    isRunning: gate.isUsedBy(spec.fnName),
  }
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
