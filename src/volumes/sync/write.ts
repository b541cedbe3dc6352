/** Makes the planned changes to the files of a named volume. Runs in a thread. */

import { chmodSync, constants, copyFileSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { assert } from '../../base/errors.ts'
import { parentOf } from '../../store/bundles/trees/entries.ts'
import { Layout } from '../../store/bundles/trees/layout.ts'
import { type Content, defaultModeOf, directory, isFile, linkPrefix } from './decide.ts'
import type { FilesVersion } from './project-files.ts'
import { type FileTree, setOwner } from './tree.ts'

type Changes = ReadonlyMap<string, Content>
/** By the path that each will replace. */
type Drafts = ReadonlyMap<string, string>

export function makeDrafts(files: FilesVersion, changes: Changes, scratch: string): Drafts {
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

/** A path is `blocked` if a file should replace a folder in which a service has written. */
export function writeChanges(
  tree: FileTree,
  changes: Changes,
  { drafts, mounted }: { readonly drafts: Drafts; readonly mounted: readonly string[] },
): { removedFiles: string[]; blocked: Set<string> } {
  const removed = [...changes].flatMap(([path, wanted]) => (wanted === undefined ? path : []))
  const removedFiles = removed.filter(path => !tree.isDirectory(path))
  // A container that mounts the path would go on writing to the deleted file.
  for (const path of removed.toReversed()) if (!mounted.includes(path)) tree.remove(path)
  const blocked = new Set<string>()
  for (const [path, wanted] of changes) {
    if (wanted === undefined) continue
    const draft = drafts.get(path)
    const changesKind = tree.isDirectory(path) !== (wanted === directory)
    if (changesKind && !tree.remove(path)) blocked.add(path)
    else if (draft === undefined) tree.makeDirectory(path)
    else {
      inheritAccess(tree, draft, path, wanted)
      tree.put(draft, path, mounted.includes(path))
    }
  }
  return { removedFiles, blocked }
}

/** Does nothing unless the project has changed the bit, because an entry point may set modes. */
export function applyExecutableBit(
  tree: FileTree,
  path: string,
  base: Content,
  wanted: Content,
): void {
  if (!isFile(base) || !isFile(wanted) || defaultModeOf(base) === defaultModeOf(wanted)) return
  const stats = tree.statsOf(path)
  if (!stats?.isFile()) return
  const executable = defaultModeOf(wanted) & 0o111 & (stats.mode >> 2)
  chmodSync(tree.fileOf(path), (stats.mode & 0o666) | executable)
}

/** Keeps the owner and mode of a replaced file, which an entry point may set only once. */
function inheritAccess(tree: FileTree, draft: string, path: string, content: string): void {
  const replaced = tree.statsOf(path)
  setOwner(draft, replaced ?? tree.makeDirectory(parentOf(path)))
  if (isFile(content))
    chmodSync(draft, replaced?.isFile() ? replaced.mode & 0o777 : defaultModeOf(content))
}
