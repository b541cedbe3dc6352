/** Compares one mount with the wanted files, path by path. It changes neither files nor state. */

import { parentOf } from '../../store/bundles/trees/entries.ts'
import { type Content, decideChange, directory, isSame, isVisible } from './decide.ts'
import type { FilesVersion, View, WantedFile } from './project-files.ts'
import type { FileTree } from './tree.ts'

export interface Comparison {
  readonly view: View
  readonly files: FilesVersion
  /** What `files` has for the view. */
  readonly wanted: ReadonlyMap<string, WantedFile>
  readonly tree: FileTree
}

export interface BaseEntry {
  readonly content: string
  /** The mounts that have brought the path. Only they remove it, since each has its own ignores. */
  readonly subpaths: readonly string[]
  /** The volume had the file before the project did, so the project does not remove it. */
  readonly isOfService: boolean
}

/** What earlier merges have recorded. */
interface History {
  readonly base: ReadonlyMap<string, BaseEntry>
  readonly conflicts: ReadonlyMap<string, Content>
}

export interface MergePlan {
  /** The base against which the paths were compared. */
  readonly base: Map<string, BaseEntry>
  /** The conflicts of the whole volume. */
  readonly conflicts: Map<string, Content>
  /** The project's changes to the paths that no service has changed, parents first. */
  readonly changes: Map<string, Content>
  /** The paths that need neither a change nor a warning of a conflict. */
  readonly settled: string[]
  /** Those among them that the project has removed, but a service has changed. */
  readonly kept: string[]
}

export function planMerge(history: History, comparison: Comparison): MergePlan {
  const { view, files, wanted, tree } = comparison
  const { base, dropped } = findBase(history, comparison)
  const isDecided = (path: string): boolean =>
    isVisible(path, view) && files.sources.some(one => isVisible(path, one))
  const conflicts = new Map(history.conflicts.entries().filter(([path]) => !isDecided(path)))
  const plan: MergePlan = { base, conflicts, changes: new Map(), settled: [], kept: [] }
  for (const path of [...dropped, ...wanted.keys()].sort()) {
    const versions = { base: base.get(path)?.content, wanted: wanted.get(path)?.content }
    const isInNewDirectory = path !== '' && plan.changes.get(parentOf(path)) === directory
    const read = (): Content => (isInNewDirectory ? undefined : tree.contentOf(path))
    const verdict = isSame(versions.base, versions.wanted)
      ? 'agrees'
      : decideChange({ ...versions, present: read() })
    if (verdict === 'keep') plan.kept.push(path)
    if (verdict === 'apply') plan.changes.set(path, versions.wanted)
    else if (verdict === 'conflict') conflicts.set(path, versions.wanted)
    else plan.settled.push(path)
  }
  return plan
}

/**
 * Follows the paths that a source has brought and no longer has. `dropped` are those to remove: no
 * other source has them, and no service had them before the project.
 */
function findBase(
  history: History,
  { view, files, wanted, tree }: Comparison,
): { base: Map<string, BaseEntry>; dropped: string[] } {
  // If the mounted file or folder was deleted, copy it anew, or there would be nothing to mount.
  const isDeleted = tree.statsOf(view.subpath) === undefined
  const base = new Map(history.base.entries().filter(([at]) => !isDeleted || !isVisible(at, view)))
  const dropped: string[] = []
  for (const [path, entry] of base) {
    if (!isVisible(path, view)) continue
    const bringing = wanted.get(path)?.subpaths
    const hasDropped = (subpath: string): boolean =>
      !bringing?.includes(subpath) &&
      files.sources.some(one => one.subpath === subpath && isVisible(path, one))
    const subpaths = entry.subpaths.filter(one => !hasDropped(one))
    if (subpaths.length === entry.subpaths.length) continue
    if (bringing !== undefined) base.set(path, { ...entry, subpaths })
    else if (entry.isOfService) base.delete(path)
    else dropped.push(path)
  }
  return { base, dropped }
}
