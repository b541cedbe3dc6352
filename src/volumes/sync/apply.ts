/**
 * Merges the wanted files into the mounts of a named volume. Runs in a thread.
 *
 * The volume's `SyncState` answers two questions about each mount:
 *
 * - Is it *up to date*? It is if it has been merged with the wanted files, and with no others
 *   since. `updateMounts` makes it so while no service starts.
 * - Is it *prepared*? It is if it also has the owners and modes for this version of its service,
 *   and the state knows with which files that service has started. `applyProjectFiles` makes it so.
 *
 * Both use `merge`, in which `plan.ts` decides on each path and `write.ts` changes the files.
 */

import { FndError } from '../../base/errors.ts'
import { syncFileSystem } from '../disk/system.ts'
import { directory } from './decide.ts'
import { applyOwners, type MountUsers } from './owners.ts'
import { type Comparison, planMerge } from './plan.ts'
import {
  type FilesVersion,
  listWantedFiles,
  type MountPlace,
  type VolumePlace,
} from './project-files.ts'
import { openSyncState, resolveConflicts } from './recovery.ts'
import { type ChangedMount, SyncState } from './state.ts'
import { FileTree, setOwner } from './tree.ts'
import { applyExecutableBit, makeDrafts, writeChanges } from './write.ts'

/** The start of a process that has this mount. */
export interface SyncRequest extends MountPlace {
  /** Changes with everything of the service that decides the owners and modes of the files. */
  readonly version: string
  readonly files: FilesVersion
  /** The service runs already: fnd adopts its container, or starts a command beside it. */
  readonly isRunning: boolean
}

/** The mounts with these keys, whose services do not start. */
export interface UpdateRequest extends VolumePlace {
  readonly keys: readonly string[]
  readonly files: FilesVersion
}

export interface Inspection {
  readonly isUpToDate: boolean
  /** Among all mounts of the volume. */
  readonly changed: readonly ChangedMount[]
  /** The last request for restarts that has been carried out. */
  readonly restartId: string | undefined
}

/** Needs no freeze, because it changes nothing and reads none of the app's files. */
export function findSyncWork(request: SyncRequest): 'apply' | 'recheck' | undefined {
  const { source, subpath, key, version, files, isRunning } = request
  const state = new SyncState(source)
  const exists = new FileTree(source).statsOf(subpath) !== undefined
  if (!exists || !state.isPrepared(key, { version, filesId: files.id, isRunning })) return 'apply'
  return state.conflicts.size > 0 ? 'recheck' : undefined
}

/** Forgets the conflicts that the user has resolved by copying the project's version in. */
export function recheckConflicts({ source, scratch }: VolumePlace): void {
  const [state, tree] = [new SyncState(source), new FileTree(source)]
  if (resolveConflicts(state, tree)) state.save(scratch)
}

/** Prepares a mount for the start of its service. */
export function applyProjectFiles(request: SyncRequest, users: MountUsers): void {
  const { source, subpath, covered, key, version, scratch, files, isRunning } = request
  const tree = new FileTree(source)
  const state = openSyncState(source, tree, files.sources[0]?.treesDir)
  const wanted = listWantedFiles(files, request)
  if (subpath === '' && wanted.get('')?.content !== directory) {
    const detail = `the single file at ${users.target} needs a subpath in volume_options`
    throw new FndError('volume-refused', { detail })
  }
  state.invalidate(key)
  const comparison = { view: request, files, wanted, tree }
  const created = merge(state, comparison, request, () => setOwner(source, users.root))
  const contents = new Map(Array.from(wanted, ([path, { content }]) => [path, content]))
  const owners = applyOwners({ ...users, place: request, tree, state, wanted: contents, created })
  state.invalidateModes(created)
  state.setPrepared(key, { ...owners, version, subpath, covered }, isRunning)
  state.setUpToDate(key, files.id)
  syncFileSystem(source)
  state.save(scratch)
}

/** Needs no freeze, like `findSyncWork`. */
export function inspectMounts(
  request: Pick<UpdateRequest, 'source' | 'keys' | 'files'>,
): Inspection {
  const { source, keys, files } = request
  const state = new SyncState(source)
  const isUpToDate = keys.every(key => !state.mounts.has(key) || state.isUpToDate(key, files.id))
  return { isUpToDate, changed: state.changedMounts, restartId: state.restartId }
}

/** Leaves out the mounts that have never been used, because their first start chooses owners. */
export function updateMounts(request: UpdateRequest): Pick<Inspection, 'changed'> {
  const { source, scratch, files } = request
  const tree = new FileTree(source)
  const state = openSyncState(source, tree, files.sources[0]?.treesDir)
  for (const key of request.keys) {
    const view = state.mounts.get(key)
    if (view === undefined || tree.statsOf(view.subpath) === undefined) continue
    const wanted = listWantedFiles(files, view)
    state.invalidateModes(merge(state, { view, files, wanted, tree }, request))
    state.setUpToDate(key, files.id)
    syncFileSystem(source)
    state.save(scratch)
  }
  return { changed: state.changedMounts }
}

export function recordRestarts(source: string, scratch: string, id: string): void {
  const state = new SyncState(source)
  state.restartId = id
  if (state.mounts.size > 0) state.save(scratch)
}

/**
 * Returns the paths that it has created. The state is saved before the first file changes, so that
 * `recovery.ts` can finish after a crash. The caller flushes the files, and saves the state again.
 */
function merge(
  state: SyncState,
  comparison: Comparison,
  { scratch, mounted }: VolumePlace,
  onNewVolume?: () => void,
): Set<string> {
  const { view, files, wanted, tree } = comparison
  const plan = planMerge(state, comparison)
  const { changes, settled, base } = plan
  const updateMode = (path: string): void =>
    applyExecutableBit(tree, path, base.get(path)?.content, wanted.get(path)?.content)
  for (const path of settled) updateMode(path)
  // All copies are made first, so that a full disk leaves the volume as it was.
  const drafts = makeDrafts(files, changes, scratch)
  state.beginMerge(plan, { subpath: view.subpath, filesId: files.id, wanted })
  if (changes.size > 0) {
    syncFileSystem(scratch)
    state.save(scratch)
  }
  if (!tree.isDirectory('')) {
    tree.makeDirectory('')
    onNewVolume?.()
  }
  const created = new Set(changes.keys().filter(path => path === '' || !tree.statsOf(path)))
  const { removedFiles, blocked } = writeChanges(tree, changes, { drafts, mounted })
  for (const path of changes.keys()) if (!blocked.has(path)) updateMode(path)
  state.finishMerge(wanted, { created, removedFiles, blocked })
  return created
}
