/** Lets an owner make room in a volume without running a command in it. */

import { lstatSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { removeTree } from '../../exec/remove-tree.ts'
import { Handle, Walk } from './walk.ts'

export interface SizedFile {
  /** As the app sees it. */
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

/**
 * Deletes what `names` lead to below `files`, and returns whether there was any. In the last name,
 * `*` stands for any characters. Nothing else may change the directory meanwhile.
 */
export function removeMatches(files: string, names: readonly string[]): boolean {
  let dir = files
  for (const name of names.slice(0, -1)) {
    dir = join(dir, name)
    if (!lstatSync(dir, { throwIfNoEntry: false })?.isDirectory()) return false
  }
  const pattern = new Bun.Glob((names.at(-1) ?? '').replace(/[\\?[\]{}!]/g, '\\$&'))
  const matches = readdirSync(dir).filter(name => pattern.match(name))
  for (const name of matches) removeTree(join(dir, name))
  return matches.length > 0
}
