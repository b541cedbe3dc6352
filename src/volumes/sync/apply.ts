/** Applies the changes of a project's files to a named volume. Runs in a thread. */

import { chmodSync, constants, copyFileSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { parentOf } from '../../store/bundles/trees/entries.ts'
import { Layout } from '../../store/bundles/trees/layout.ts'
import { syncFileSystem } from '../disk/system.ts'
import {
  type Content,
  decideChange,
  defaultModeOf,
  directory,
  isFile,
  isInside,
  isSame,
  isVisible,
  linkPrefix,
} from './decide.ts'
import { applyOwners, type MountUsers } from './owners.ts'
import { listProjectFiles, type MountPlace, type ProjectFiles } from './project-files.ts'
import { SyncState } from './state.ts'
import { FileTree, setOwner } from './tree.ts'

export interface SyncRequest extends MountPlace {
  readonly version: string
  readonly files: ProjectFiles
}

/** Needs no freeze, because it changes nothing and reads none of the app's files. */
export function findSyncWork(request: SyncRequest): 'apply' | 'recheck' | undefined {
  const { source, subpath, key, version } = request
  const state = new SyncState(source)
  const exists = new FileTree(source).statsOf(subpath) !== undefined
  const isApplied = state.mounts.get(key)?.version === version
  if (!exists || !isApplied || state.unfinished.changes.size > 0) return 'apply'
  return state.conflicts.size > 0 ? 'recheck' : undefined
}

/** Forgets the conflicts that the user has resolved by copying the project's version in. */
export function recheckConflicts({ source, scratch }: MountPlace): void {
  const [state, tree] = [new SyncState(source), new FileTree(source)]
  if (resolveConflicts(state, tree)) state.save(scratch)
}

function resolveConflicts(state: SyncState, tree: FileTree): boolean {
  const before = state.conflicts.size
  for (const [path, wanted] of state.conflicts)
    if (isSame(tree.contentOf(path), wanted)) state.setBase(path, wanted, undefined, true)
  return state.conflicts.size < before
}

/** Reads the sync state, and finds out how far an interrupted run got. */
export function openSyncState(source: string, tree: FileTree): SyncState {
  const state = new SyncState(source)
  const { subpath, changes } = state.unfinished
  for (const [path, wanted] of changes)
    if (isSame(tree.contentOf(path), wanted)) state.setBase(path, wanted, subpath)
  changes.clear()
  resolveConflicts(state, tree)
  return state
}

export function applyProjectFiles(request: SyncRequest, users: MountUsers): void {
  const { source, subpath, covered, key, version, scratch } = request
  const tree = new FileTree(source)
  const state = openSyncState(source, tree)
  const wanted = listProjectFiles(request.files, request)
  if (subpath === '' && wanted.get('') !== directory) {
    const detail = `the single file at ${users.target} needs a subpath in volume_options`
    throw new FndError('volume-refused', { detail })
  }
  const changes = planChanges(request, state, tree, wanted)
  // All copies are made first, so that a full disk leaves the volume as it was.
  const drafts = makeDrafts(request, changes)
  state.invalidate(key)
  state.unfinished = { subpath, changes }
  if (changes.size > 0) {
    syncFileSystem(scratch)
    state.save(scratch)
  }
  if (!tree.isDirectory('')) {
    tree.makeDirectory('')
    setOwner(source, users.root)
  }
  const created = new Set(changes.keys().filter(path => path === '' || !tree.statsOf(path)))
  changeFiles(request, state, tree, drafts)
  const applied = applyOwners({ ...users, place: request, tree, state, wanted, created })
  syncFileSystem(source)
  state.mounts.set(key, { ...applied, version, subpath, covered, digest: state.digestOf(request) })
  changes.clear()
  state.save(scratch)
}

/** Returns the project's changes to the paths that no service has changed, parents first. */
function planChanges(
  place: MountPlace,
  state: SyncState,
  tree: FileTree,
  project: ReadonlyMap<string, string>,
): Map<string, Content> {
  const { subpath } = place
  const known = [...state.base.keys()].filter(path => isVisible(path, place))
  // If the mounted file or folder was deleted, copy it anew, or there would be nothing to mount.
  if (tree.statsOf(subpath) === undefined) for (const path of known) state.base.delete(path)
  for (const path of state.conflicts.keys())
    if (isVisible(path, place)) state.conflicts.delete(path)
  releaseForeignFiles(
    place,
    state,
    known.filter(path => !project.has(path)),
  )
  const own = known.filter(path => state.base.get(path)?.subpaths.includes(subpath))
  const changes = new Map<string, Content>()
  const kept: string[] = []
  for (const path of [...new Set([...own, ...project.keys()])].sort()) {
    const [base, wanted] = [state.base.get(path)?.content, project.get(path)]
    const isInNewDirectory = path !== '' && changes.get(parentOf(path)) === directory
    const read = (): Content => (isInNewDirectory ? undefined : tree.contentOf(path))
    const verdict = isSame(base, wanted)
      ? 'agrees'
      : decideChange({ base, wanted, present: read() })
    if (verdict === 'keep') kept.push(path)
    if (verdict === 'apply') changes.set(path, wanted)
    else if (verdict === 'conflict') state.conflicts.set(path, wanted)
    else if (base === undefined) state.setBase(path, wanted, subpath, true)
    else record({ state, tree, subpath }, path, wanted)
  }
  state.addEvent({ kind: 'kept' }, kept)
  return changes
}

/** Keeps a mount from deleting the files that a service or an inner mount has brought too. */
function releaseForeignFiles(
  { subpath, liveKeys }: MountPlace,
  state: SyncState,
  dropped: readonly string[],
): void {
  const inner = liveKeys
    .flatMap(key => state.mounts.get(key)?.subpath ?? [])
    .filter(one => one !== subpath && isInside(one, subpath))
  for (const path of dropped) {
    const entry = state.base.get(path)
    if (entry === undefined) continue
    const subpaths = entry.subpaths.filter(one => one !== subpath)
    if (entry.isOfService && subpaths.length === 0) state.base.delete(path)
    else if (entry.isOfService || subpaths.some(one => inner.includes(one)))
      state.base.set(path, { ...entry, subpaths })
  }
}

/** Records that the volume has the project's version, and applies a changed executable bit. */
function record(
  { state, tree, subpath }: { state: SyncState; tree: FileTree; subpath: string },
  path: string,
  wanted: Content,
): void {
  const base = state.base.get(path)?.content
  state.setBase(path, wanted, subpath)
  if (!isFile(base) || !isFile(wanted) || defaultModeOf(base) === defaultModeOf(wanted)) return
  const stats = tree.statsOf(path)
  if (!stats?.isFile()) return
  const executable = defaultModeOf(wanted) & 0o111 & (stats.mode >> 2)
  chmodSync(tree.fileOf(path), (stats.mode & 0o666) | executable)
}

function makeDrafts(
  { files, scratch }: SyncRequest,
  changes: ReadonlyMap<string, Content>,
): Map<string, string> {
  const layout = new Layout(files.treesDir)
  const drafts = new Map<string, string>()
  for (const [path, content] of changes) {
    if (content === undefined || content === directory) continue
    const draft = join(scratch, String(drafts.size))
    if (content.startsWith(linkPrefix)) symlinkSync(content.slice(linkPrefix.length), draft)
    else copyFileSync(layout.object(content), draft, constants.COPYFILE_FICLONE)
    drafts.set(path, draft)
  }
  return drafts
}

function changeFiles(
  { subpath, mounted }: MountPlace,
  state: SyncState,
  tree: FileTree,
  drafts: ReadonlyMap<string, string>,
): void {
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
    record({ state, tree, subpath }, path, wanted)
  }
}

/** Keeps the owner and mode of a replaced file, which an entry point may set only once. */
function inheritAccess(tree: FileTree, draft: string, path: string, content: string): void {
  const replaced = tree.statsOf(path)
  setOwner(draft, replaced ?? tree.makeDirectory(parentOf(path)))
  if (isFile(content))
    chmodSync(draft, replaced?.isFile() ? replaced.mode & 0o777 : defaultModeOf(content))
}
