/** Converts the inodes that a watch reports into the paths that a scan must visit. */
import type { Catalog } from './catalog.ts'
import type { Changes } from './change-watch.ts'

/** The names to visit in a directory. A name with `all` is visited with everything below it. */
export type Selection = Map<string, Selection | 'all'>

/**
 * Inodes that the catalog lacks are skipped: such an inode is outside the volume, or got its name
 * there by a change that is reported too.
 */
export function selectPaths(catalog: Catalog, topInode: number, changes: Changes): Selection {
  const selection: Selection = new Map()
  const pathsOf = (inode: number) =>
    catalog.rows<[string]>('SELECT path FROM entries WHERE inode = ?', inode).flat()
  for (const [inode, names] of changes.names) {
    for (const dir of inode === topInode ? ['', ...pathsOf(inode)] : pathsOf(inode)) {
      // Even the same inode number may stand for another directory by now.
      for (const name of names) select(selection, dir)?.set(name, 'all')
    }
  }
  for (const inode of changes.inodes) for (const path of pathsOf(inode)) select(selection, path)
  for (const path of catalog.paths('SELECT path FROM entries WHERE must_read = 1'))
    select(selection, path)
  return selection
}

export function selectionOf(paths: readonly string[]): Selection {
  const selection: Selection = new Map()
  for (const path of paths) select(selection, path)
  return selection
}

/** Adds a path and its parents. Returns what is selected below it, unless that is everything. */
function select(top: Selection, path: string): Selection | undefined {
  let selection = top
  for (const name of path.split('/').slice(1)) {
    const below = selection.get(name) ?? new Map()
    if (below === 'all') return undefined
    selection.set(name, below)
    selection = below
  }
  return selection
}
