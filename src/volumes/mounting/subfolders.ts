/** Creates the subfolders of a container's mounts. The caller holds the lock of their gate. */

import { chmodSync, type Stats } from 'node:fs'
import type { FnSpec } from '../../exec/driver.ts'
import type { FileMode, Ids } from '../../model/images/file-modes.ts'
import type { PlacedMount } from '../../model/named-volumes/layout.ts'
import { type FolderAccess, folderAccessOf } from '../../model/named-volumes/subfolders.ts'
import { parentOf } from '../../store/bundles/trees/entries.ts'
import { sourceOf } from '../directories.ts'
import type { VolumeGate } from '../gate.ts'
import { joinPath } from '../sync/decide.ts'
import { FileTree, nameOfText, setOwner } from '../sync/tree.ts'
import { isPlaceholder, markAsPlaceholder } from './filling.ts'
import { findImageUser } from './image-seed.ts'
import type { MountDeps } from './mount-deps.ts'

export interface FolderJob {
  /** The directory of the named volume. */
  readonly source: string
  /** The mounted folder. All paths are relative to `source`, and in Latin-1 as in `FileTree`. */
  readonly top: string
  /** Parents come first. */
  readonly folders: readonly (readonly [path: string, stated: FileMode])[]
  readonly writer: Ids | undefined
  readonly root: Ids
}

export async function addSubfolders(
  { exec: { docker } }: MountDeps,
  { spec, dir, gate }: { readonly spec: FnSpec; readonly dir: string; readonly gate: VolumeGate },
  mounts: readonly PlacedMount[],
): Promise<void> {
  const all = spec.volume?.subfolders ?? {}
  const wanted = mounts.filter(({ target }) => all[target] !== undefined)
  if (wanted.length === 0) return
  const { idOffsets: root } = await docker.engine.facts()
  const canChown = process.geteuid?.() === 0 && wanted.some(one => !one.isReadOnly)
  const user = canChown ? await findImageUser(docker, spec) : undefined
  for (const { target, subpath = '', isReadOnly, isSynced, dir: name } of wanted) {
    const top = nameOfText(subpath)
    const below = Object.entries(all[target] ?? {})
      .map(([path, stated]) => [joinPath(top, nameOfText(path)), stated] as const)
      .sort(([a], [b]) => (a < b ? -1 : 1))
    const ofTop = [top, spec.service?.fileModes?.[target] ?? {}] as const
    const job: FolderJob = {
      source: sourceOf(dir, name),
      top,
      folders: isSynced || isReadOnly ? below : [ofTop, ...below],
      writer: isReadOnly || user?.uid === root.uid ? undefined : user,
      root,
    }
    if (!needsChanges(job)) continue
    await using _ = await gate.freezeWriters(one => one.dir === name && !one.isReadOnly)
    gate.wasUsed = true
    makeFolders(job)
  }
}

/** Changes nothing, so that services are frozen only if there is work to do. */
function needsChanges(job: FolderJob): boolean {
  const tree = new FileTree(job.source)
  return job.folders.some(([path, stated]) =>
    tree.statsOf(path) === undefined
      ? !tree.isBlocked(path)
      : newAccessOf(job, tree, path, stated) !== undefined,
  )
}

/**
 * A file or link that is in a folder's way stays, like everything that a service has written. New
 * folders are placeholders, so that the volume can still get the files of another service's image.
 */
export function makeFolders(job: FolderJob): void {
  const tree = new FileTree(job.source)
  const create = (path: string): void => {
    if (tree.statsOf(path) !== undefined) return
    const parent = parentOf(path)
    if (path !== '') create(parent)
    const wasUntouched = path !== '' && isPlaceholder(tree.statsOf(parent) as Stats)
    tree.makeDirectory(path)
    markAsPlaceholder(tree.fileOf(path))
    if (wasUntouched) markAsPlaceholder(tree.fileOf(parent))
  }
  for (const [path, stated] of job.folders) {
    if (tree.isBlocked(path)) continue
    const isNew = tree.statsOf(path) === undefined
    create(path)
    // A new folder counts as root's, although `makeDirectory` has given it its parent's owner.
    if (isNew) setOwner(tree.fileOf(path), job.root)
    const access = newAccessOf(job, tree, path, stated)
    if (access === undefined) continue
    setOwner(tree.fileOf(path), access)
    chmodSync(tree.fileOf(path), access.mode)
  }
}

/** Undefined if the path is no folder, or needs no change. */
function newAccessOf(
  { top, writer, root }: FolderJob,
  tree: FileTree,
  path: string,
  stated: FileMode,
): FolderAccess | undefined {
  const stats = tree.statsOf(path)
  if (!stats?.isDirectory()) return undefined
  const parent = path !== top && isPlaceholder(stats) ? tree.statsOf(parentOf(path)) : undefined
  const [present, inherited] = [accessOf(stats), parent && accessOf(parent)]
  const wanted = folderAccessOf({ present, inherited, stated, writer, root })
  return Bun.deepEquals(wanted, present) ? undefined : wanted
}

function accessOf({ uid, gid, mode }: Stats): FolderAccess {
  return { uid, gid, mode: mode & 0o7777 }
}
