/** Repairs a stored tree as far as this node can. Runs in the thread that writes trees. */
import { existsSync, renameSync, rmSync } from 'node:fs'
import { fsyncDirSync } from '../../../base/files/fsync.ts'
import { type Difference, describe } from '../compare.ts'
import { briefPagesMax, inspectTree, isClean, readIndex } from '../inspect.ts'
import { createEntries, linkOrCopy, missingMax } from './commit.ts'
import { quoted, rootIdOf, type TreeEntry } from './entries.ts'
import type { Missing } from './frames.ts'
import type { Layout } from './layout.ts'
import { pagesOf } from './objects.ts'
import { flush } from './system.ts'

export interface Mended {
  /** What was wrong; undefined if nothing was. */
  readonly reason: string | undefined
  /** The objects that must be received again. Without any, the tree is intact now. */
  readonly missing: Missing
}

/** Whether a tree is a large layer on a base that one of the trees `passed` is, or is based on. */
export function hasCheckedBase(layout: Layout, hash: string, passed: readonly string[]): boolean {
  const base = layout.baseOf(hash)
  if (base === undefined || pagesOf(layout, hash).length <= briefPagesMax) return false
  return passed.some(one => (layout.baseOf(one) ?? one) === base)
}

export function mend(layout: Layout, hash: string, isFull: boolean): Mended {
  const findings = inspectTree(layout, hash, { isFull })
  const { originals, differences = [] } = findings
  if (isClean(findings)) return { reason: undefined, missing: { ids: [], bytes: 0 } }
  // An upload sends only the objects that do not exist.
  for (const id of originals) rmSync(layout.object(id), { force: true, recursive: true })
  if (findings.differences === undefined) {
    const ids = originals.slice(0, missingMax)
    return { reason: 'the list of its files has changed', missing: { ids, bytes: 0 } }
  }
  const { entries } = readIndex(layout, hash)
  const lost = new Set(originals)
  const [first] = entries.filter(({ id = '' }) => lost.has(id))
  const reason = describe(differences) ?? `the stored copy of ${quoted(first?.path ?? '')} was lost`
  // The directory has a good copy if only the object's own name was lost.
  const bad = new Set(differences.map(({ path }) => path))
  const dirs = [hash, layout.baseOf(hash) ?? hash].map(one => layout.files(one))
  for (const { path, id = '' } of entries) {
    if (!lost.has(id) || bad.has(path)) continue
    const file = dirs.map(dir => `${dir}/${path}`).find(one => existsSync(one))
    if (file !== undefined && lost.delete(id)) linkOrCopy(file, layout.object(id))
  }
  if (lost.size === 0) rebuild(layout, hash, entries, differences)
  const bytes = entries.reduce((sum, { id = '', bytes = 0 }) => sum + (lost.has(id) ? bytes : 0), 0)
  return { reason, missing: { ids: [...lost].slice(0, missingMax), bytes } }
}

/** Links a whole new directory, so that the tree no longer depends on a base. */
function rebuild(
  layout: Layout,
  hash: string,
  entries: readonly TreeEntry[],
  differences: readonly Difference[],
): void {
  const tree = layout.tree(hash)
  const draft = layout.newDraft()
  const replaced = `${tree}/replaced`
  try {
    createEntries(layout, entries, draft, linkOrCopy)
    const index = [rootIdOf(hash), ...pagesOf(layout, hash)]
    flush(layout.dir, [
      ...index.map(id => layout.object(id)),
      ...entries.flatMap(({ path, target }) => (target ? [] : `${draft}/${path}`)),
      layout.objects,
      draft,
    ])
    // Processes that still run have the old directory mounted, so it stays.
    rmSync(replaced, { recursive: true, force: true })
    if (existsSync(layout.files(hash))) renameSync(layout.files(hash), replaced)
    rmSync(`${tree}/base`, { force: true })
    renameSync(draft, layout.files(hash))
    fsyncDirSync(tree)
    for (const { path, how } of differences) {
      if (how !== 'missing') rmSync(`${replaced}/${path}`, { recursive: true, force: true })
    }
  } finally {
    rmSync(draft, { recursive: true, force: true })
  }
}
