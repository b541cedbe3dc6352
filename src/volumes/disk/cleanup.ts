/** Lets an owner make room in a volume without running a command in it. */

import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { removeTree } from '../../exec/files/remove-tree.ts'
import { Handle, Walk } from './walk.ts'

export interface SizedFile {
  /** The path as the app sees it. */
  readonly path: string
  readonly bytes: number
}

export function findLargest(files: string, count: number): SizedFile[] {
  using top = new Handle(files)
  let largest: SizedFile[] = []
  new Walk().descend(top, '', (_, { name, isDirectory, diskBytes: bytes }, dir) => {
    if (isDirectory || bytes <= (largest[count - 1]?.bytes ?? -1)) return
    const stored = Buffer.from(`${dir.slice(1)}/${name()}`, 'latin1').toString()
    const path = stored.replace(/^[^/]+/, decodeURIComponent).replace(/\p{Cc}/gu, '?')
    largest = [...largest, { path, bytes }].sort((a, b) => b.bytes - a.bytes).slice(0, count)
  })
  return largest
}

/** Lists what `names` lead to below `files`. In the last name, `*` stands for any characters. */
function findMatches(files: string, names: readonly string[]): string[] {
  using handles = new DisposableStack()
  let dir = handles.use(new Handle(files))
  for (const name of names.slice(0, -1)) {
    const child = handles.use(dir.child(Buffer.from(name).toString('latin1')))
    if (!child?.stats.isDirectory()) return []
    dir = child
  }
  const pattern = new Bun.Glob((names.at(-1) ?? '').replace(/[\\?[\]{}!]/g, '\\$&'))
  return readdirSync(dir.pathOf('.')).filter(name => pattern.match(name))
}

export function hasMatches(files: string, names: readonly string[]): boolean {
  return findMatches(files, names).length > 0
}

/** Nothing else may change the directory meanwhile. */
export function removeMatches(files: string, names: readonly string[]): void {
  const dir = join(files, ...names.slice(0, -1))
  for (const name of findMatches(files, names)) removeTree(join(dir, name))
}
