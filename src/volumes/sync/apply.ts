/** Applies the changes of a project's files to a named volume. Runs in a thread. */

import { chmodSync, constants, copyFileSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { assert, FndError } from '../../base/errors.ts'
import { parentOf } from '../../store/bundles/trees/entries.ts'
import { Layout } from '../../store/bundles/trees/layout.ts'
import { syncFileSystem } from '../disk/system.ts'
import {
  type Content,
  decideChange,
  defaultModeOf,
  directory,
  isFile,
  isSame,
  isVisible,
  linkPrefix,
} from './decide.ts'
import { applyOwners, type MountUsers } from './owners.ts'
import {
  type FilesVersion,
  listWantedFiles,
  type MountPlace,
  type View,
  type VolumePlace,
  type WantedFile,
} from './project-files.ts'
import { openSyncState, resolveConflicts } from './recovery.ts'
import { SyncState } from './state.ts'
import { FileTree, setOwner } from './tree.ts'

export interface SyncRequest extends MountPlace {
  /** Changes with everything of the service that decides the owners and modes of the files. */
  readonly version: string
  readonly files: FilesVersion
}

/** The mounts with these keys get the files, although their services do not start. */
export interface RefreshRequest extends VolumePlace {
  readonly keys: readonly string[]
  readonly files: FilesVersion
}

/** A mount whose files have changed since its service started. */
export interface ChangedMount {
  readonly key: string
  /** False if the files have changed back. */
  readonly differs: boolean
}

/** The comparison of one mount with the wanted files. */
interface Sync extends VolumePlace, View {
  readonly files: FilesVersion
  readonly wanted: ReadonlyMap<string, WantedFile>
  readonly state: SyncState
  readonly tree: FileTree
}

/** Needs no freeze, because it changes nothing and reads none of the app's files. */
export function findSyncWork(request: SyncRequest): 'apply' | 'recheck' | undefined {
  const { source, subpath, key, version, files } = request
  const state = new SyncState(source)
  const exists = new FileTree(source).statsOf(subpath) !== undefined
  const mount = state.mounts.get(key)
  const hasFiles = files.id === undefined || (mount?.wantedId === files.id && !mount.hasChanged)
  const isApplied = mount?.version === version && hasFiles
  if (!exists || !isApplied || state.unfinished.changes.size > 0) return 'apply'
  return state.conflicts.size > 0 ? 'recheck' : undefined
}

/** Forgets the conflicts that the user has resolved by copying the project's version in. */
export function recheckConflicts({ source, scratch }: VolumePlace): void {
  const [state, tree] = [new SyncState(source), new FileTree(source)]
  if (resolveConflicts(state, tree)) state.save(scratch)
}

/** Prepares a mount for the start of its service. */
export function applyProjectFiles(request: SyncRequest, users: MountUsers): void {
  const { source, subpath, covered, key, version, scratch, files } = request
  const tree = new FileTree(source)
  const state = openSyncState(source, tree, files.sources[0]?.treesDir)
  const sync = { ...request, state, tree, wanted: listWantedFiles(files, request) }
  if (subpath === '' && sync.wanted.get('')?.content !== directory) {
    const detail = `the single file at ${users.target} needs a subpath in volume_options`
    throw new FndError('volume-refused', { detail })
  }
  state.invalidate(key)
  const created = applyChanges(sync, () => setOwner(source, users.root))
  const wanted = new Map(Array.from(sync.wanted, ([path, { content }]) => [path, content]))
  const applied = applyOwners({ ...users, place: request, tree, state, wanted, created })
  state.invalidateModes(created)
  syncFileSystem(source)
  const digest = state.digestOf(request)
  state.mounts.set(key, { ...applied, version, wantedId: files.id, subpath, covered, digest })
  state.save(scratch)
}

/** Like `findSyncWork`, for `refreshMounts`. */
export function needsRefresh({ source, keys, files }: Omit<RefreshRequest, 'scratch'>): boolean {
  const { mounts, unfinished } = new SyncState(source)
  const known = keys.flatMap(key => mounts.get(key) ?? [])
  return known.some(one => one.wantedId !== files.id || unfinished.changes.size > 0)
}

/** Leaves out the mounts that have never been used, because their first start chooses owners. */
export function refreshMounts(request: RefreshRequest): void {
  const { source, scratch, files } = request
  const tree = new FileTree(source)
  const state = openSyncState(source, tree, files.sources[0]?.treesDir)
  for (const key of request.keys) {
    const view = state.mounts.get(key)
    if (view === undefined || tree.statsOf(view.subpath) === undefined) continue
    const { subpath, covered } = view
    const wanted = listWantedFiles(files, view)
    const created = applyChanges({ ...request, subpath, covered, state, tree, wanted })
    state.mounts.set(key, { ...(state.mounts.get(key) ?? view), wantedId: files.id })
    state.invalidateModes(created)
    syncFileSystem(source)
    state.save(scratch)
  }
}

export function findChangedMounts(source: string): ChangedMount[] {
  const state = new SyncState(source)
  return [...state.mounts]
    .map(([key, one]) => ({ key, differs: state.digestOf(one) !== one.digest, one }))
    .flatMap(({ one, ...mount }) => (mount.differs || one.hasChanged ? mount : []))
}

/** Returns the paths that it has created. The caller flushes the files, and saves the state. */
function applyChanges(sync: Sync, onNewVolume?: () => void): Set<string> {
  const { state, tree, subpath, scratch, files } = sync
  const changes = planChanges(sync)
  // All copies are made first, so that a full disk leaves the volume as it was.
  const drafts = makeDrafts(sync, changes)
  if (files.id !== undefined) state.expectFiles(files.id)
  state.unfinished = { subpath, changes }
  if (changes.size > 0) {
    syncFileSystem(scratch)
    state.save(scratch)
  }
  if (!tree.isDirectory('')) {
    tree.makeDirectory('')
    onNewVolume?.()
  }
  const created = new Set(changes.keys().filter(path => path === '' || !tree.statsOf(path)))
  state.forgetRemovals(created)
  changeFiles(sync, drafts)
  changes.clear()
  return created
}

/** Returns the project's changes to the paths that no service has changed, parents first. */
function planChanges(sync: Sync): Map<string, Content> {
  const { subpath, state, tree, files } = sync
  // If the mounted file or folder was deleted, copy it anew, or there would be nothing to mount.
  const isDeleted = tree.statsOf(subpath) === undefined
  for (const path of state.base.keys())
    if (isDeleted && isVisible(path, sync)) state.base.delete(path)
  const isDecided = (path: string): boolean =>
    isVisible(path, sync) && files.sources.some(one => isVisible(path, one))
  for (const path of state.conflicts.keys()) if (isDecided(path)) state.conflicts.delete(path)
  const changes = new Map<string, Content>()
  const kept: string[] = []
  for (const path of [...releaseDropped(sync), ...sync.wanted.keys()].sort()) {
    const [base, { content: wanted, subpaths } = {}] = [
      state.base.get(path)?.content,
      sync.wanted.get(path),
    ]
    const isInNewDirectory = path !== '' && changes.get(parentOf(path)) === directory
    const read = (): Content => (isInNewDirectory ? undefined : tree.contentOf(path))
    const verdict = isSame(base, wanted)
      ? 'agrees'
      : decideChange({ base, wanted, present: read() })
    if (verdict === 'keep') kept.push(path)
    if (verdict === 'apply') changes.set(path, wanted)
    else if (verdict === 'conflict') state.conflicts.set(path, wanted)
    else if (base === undefined) state.setBase(path, wanted, subpaths, true)
    else record(sync, path, wanted)
  }
  state.addEvent({ kind: 'kept' }, kept)
  return changes
}

/**
 * Finds the paths that a source has brought and no longer has. Returns those to remove: no other
 * source has them, and no service had them before the project.
 */
function releaseDropped(sync: Sync): string[] {
  const { state, files, wanted } = sync
  const dropped: string[] = []
  for (const [path, entry] of state.base) {
    if (!isVisible(path, sync)) continue
    const bringing = wanted.get(path)?.subpaths
    const hasDropped = (subpath: string): boolean =>
      !bringing?.includes(subpath) &&
      files.sources.some(one => one.subpath === subpath && isVisible(path, one))
    const subpaths = entry.subpaths.filter(one => !hasDropped(one))
    if (subpaths.length === entry.subpaths.length) continue
    if (bringing !== undefined) state.base.set(path, { ...entry, subpaths })
    else if (entry.isOfService) state.base.delete(path)
    else dropped.push(path)
  }
  return dropped
}

/** Records that the volume has the project's version, and applies a changed executable bit. */
function record(sync: Sync, path: string, wanted: Content): void {
  const { state, tree } = sync
  const base = state.base.get(path)?.content
  state.setBase(path, wanted, sync.wanted.get(path)?.subpaths)
  if (!isFile(base) || !isFile(wanted) || defaultModeOf(base) === defaultModeOf(wanted)) return
  const stats = tree.statsOf(path)
  if (!stats?.isFile()) return
  const executable = defaultModeOf(wanted) & 0o111 & (stats.mode >> 2)
  chmodSync(tree.fileOf(path), (stats.mode & 0o666) | executable)
}

function makeDrafts(
  { files, scratch }: Sync,
  changes: ReadonlyMap<string, Content>,
): Map<string, string> {
  const [first] = files.sources
  assert(first !== undefined, 'a version has a source')
  const layout = new Layout(first.treesDir)
  const drafts = new Map<string, string>()
  for (const [path, content] of changes) {
    if (content === undefined || content === directory) continue
    const draft = join(scratch, crypto.randomUUID())
    if (content.startsWith(linkPrefix)) symlinkSync(content.slice(linkPrefix.length), draft)
    else copyFileSync(layout.object(content), draft, constants.COPYFILE_FICLONE)
    drafts.set(path, draft)
  }
  return drafts
}

function changeFiles(sync: Sync, drafts: ReadonlyMap<string, string>): void {
  const { state, tree, mounted } = sync
  const changes = [...state.unfinished.changes]
  const removed = changes.flatMap(([path, wanted]) => (wanted === undefined ? path : []))
  const removedFiles = removed.filter(path => !tree.isDirectory(path))
  for (const path of removed.toReversed()) {
    // A container that mounts the path would go on writing to the deleted file.
    if (!mounted.includes(path)) tree.remove(path)
    state.setBase(path, undefined)
  }
  state.addEvent({ kind: 'removed' }, removedFiles)
  for (const [path, wanted] of changes) {
    if (wanted === undefined) continue
    const draft = drafts.get(path)
    const changesKind = tree.isDirectory(path) !== (wanted === directory)
    if (changesKind && !tree.remove(path)) {
      state.conflicts.set(path, wanted)
      continue
    }
    if (draft === undefined) tree.makeDirectory(path)
    else {
      inheritAccess(tree, draft, path, wanted)
      tree.put(draft, path, mounted.includes(path))
    }
    record(sync, path, wanted)
  }
}

/** Keeps the owner and mode of a replaced file, which an entry point may set only once. */
function inheritAccess(tree: FileTree, draft: string, path: string, content: string): void {
  const replaced = tree.statsOf(path)
  setOwner(draft, replaced ?? tree.makeDirectory(parentOf(path)))
  if (isFile(content))
    chmodSync(draft, replaced?.isFile() ? replaced.mode & 0o777 : defaultModeOf(content))
}
