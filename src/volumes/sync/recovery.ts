/** Brings the sync state up to date with what has happened since it was saved. Runs in a thread. */

import { existsSync, readFileSync } from 'node:fs'
import { Layout } from '../../store/bundles/trees/layout.ts'
import { type Content, isFile, isMixOf, isSame } from './decide.ts'
import { SyncState } from './state.ts'
import type { FileTree } from './tree.ts'

/** Reads the sync state, and finds out how far an interrupted run got. */
export function openSyncState(
  source: string,
  tree: FileTree,
  treesDir: string | undefined,
): SyncState {
  const state = new SyncState(source)
  const { subpath, changes } = state.unfinished
  const read = (content: Content): Buffer | undefined => {
    const file = treesDir && isFile(content) && new Layout(treesDir).object(content)
    return file && existsSync(file) ? readFileSync(file) : undefined
  }
  for (const [path, wanted] of changes) {
    const [base, present] = [state.base.get(path)?.content, tree.contentOf(path)]
    if (isSame(present, wanted)) state.setBase(path, wanted, [subpath])
    else if (isFile(present) && !isSame(present, base)) {
      // A mounted file is overwritten in place, and what that leaves is not a service's write.
      const [old, next] = [read(base), read(wanted)]
      if (old && next && isMixOf(readFileSync(tree.fileOf(path)), old, next))
        state.setBase(path, present, [subpath])
    }
  }
  changes.clear()
  resolveConflicts(state, tree)
  return state
}

/** Forgets the conflicts that the user has resolved. Returns whether there were any. */
export function resolveConflicts(state: SyncState, tree: FileTree): boolean {
  const before = state.conflicts.size
  for (const [path, wanted] of state.conflicts)
    if (isSame(tree.contentOf(path), wanted)) state.setBase(path, wanted, [], true)
  return state.conflicts.size < before
}
