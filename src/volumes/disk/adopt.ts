/** Copies a directory of a process that has exited. No link is ever followed. */

import {
  chmodSync,
  closeSync,
  ftruncateSync,
  lchownSync,
  mkdirSync,
  openSync,
  readdirSync,
  readlinkSync,
  symlinkSync,
  utimesSync,
  writeSync,
} from 'node:fs'
import { FndError } from '../../base/errors.ts'
import type { HeldDir } from '../../exec/service/held-files.ts'
import { nextDataOffset } from './system.ts'
import { Handle, isRoot, readFully } from './walk.ts'

const chunkBytes = 256 * 1024

/** Creates `target`. `skipped` are paths below the directory, at which volumes were mounted. */
export function copyHeldDir(source: HeldDir, target: string, skipped: readonly string[]): void {
  const chunk = Buffer.alloc(chunkBytes)
  const copy = (from: Handle, path: string): void => {
    const targetOf = (below: string) =>
      Buffer.concat([Buffer.from(target), Buffer.from(below, 'latin1')])
    const to = targetOf(path)
    if (from.stats.isFile()) copyContent(from, to, chunk)
    else if (from.stats.isDirectory()) {
      mkdirSync(to)
      // `open` makes the directory readable, if the app has removed its own read permission.
      from.open()
      for (const name of readdirSync(from.pathOf('.'), 'latin1')) {
        const childPath = `${path}/${name}`
        if (skipped.includes(childPath.slice(1))) continue
        using child = new Handle(from.pathOf(name))
        if (child.stats.isSymbolicLink())
          symlinkSync(readlinkSync(from.pathOf(name), 'buffer'), targetOf(childPath))
        else copy(child, childPath)
      }
    } else return
    // A container needs its files to keep their owners. A process gets ownership at the mount.
    if (isRoot) lchownSync(to, from.stats.uid, from.stats.gid)
    chmodSync(to, from.stats.mode & 0o777)
    utimesSync(to, from.stats.atime, from.stats.mtime)
  }
  using handles = new DisposableStack()
  let dir = handles.use(new Handle(source.root))
  for (const name of source.names) {
    dir = handles.use(new Handle(dir.pathOf(name)))
    if (!dir.stats.isDirectory())
      throw new FndError('volume-failed', { detail: `${name} is not a directory` })
  }
  copy(dir, '')
}

/** Holes stay holes, because a sparse file may be far larger than the disk. */
function copyContent(from: Handle, to: Buffer, chunk: Buffer): void {
  using resources = new DisposableStack()
  const input = from.open()
  const output = resources.adopt(openSync(to, 'wx', 0o600), closeSync)
  ftruncateSync(output, from.stats.size)
  let offset = nextDataOffset(input, 0)
  while (offset < from.stats.size) {
    const length = readFully(input, chunk, offset)
    if (length === 0) return
    offset = nextDataOffset(input, offset + writeSync(output, chunk, 0, length, offset))
  }
}
