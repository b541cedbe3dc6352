/**
 * Keeps files in place when a volume is widened from `a/b` to `a`, or narrowed the other way.
 *
 * Each path has a directory of its own, so `a/b` is renamed into or out of that of `a`. A rename
 * is atomic, replaces no file, and is undone in the same way if the previous version starts again.
 * `dir` is the directory of an epoch, or a copy. Nothing may have it mounted, because an app could
 * replace a directory with a link after it has been checked.
 */

import {
  chmodSync,
  existsSync,
  lchownSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  renameSync,
} from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { fsyncDirSync } from '../../base/files/fsync.ts'
import { stepsTo } from '../../exec/service/volume-mounts.ts'
import { isWithin } from '../../model/volumes/volume-settings.ts'
import { sourceOf } from '../directories.ts'

/** The stored paths inside `path`, relative to it. A parent comes before its children. */
export function innerPathsOf(dir: string, path: string): string[] {
  return readdirSync(join(dir, 'files'))
    .map(decodeURIComponent)
    .filter(one => one !== path && isWithin(one, path))
    .map(one => relative(path, one))
    .sort()
}

/** If `path` has no directory yet, takes it out of the nearest stored path that contains it. */
export function narrowTo(dir: string, path: string): void {
  if (existsSync(sourceOf(dir, path))) return
  for (const outer of stepsTo(path).slice(0, -1).reverse()) {
    const [base, below] = [sourceOf(dir, outer), relative(outer, path)]
    if (!hasDirectory(base, below)) continue
    moveUnlessTaken(join(base, below), sourceOf(dir, path))
    return
  }
}

/**
 * Moves the stored paths inside `path` into its directory, which must exist. If other files occupy
 * the destination of a path, it stays separate, and `fnd volumes` lists it as not mounted.
 */
export function widenTo(dir: string, path: string): void {
  const base = sourceOf(dir, path)
  for (const below of innerPathsOf(dir, path)) {
    const inner = sourceOf(dir, join(path, below))
    if (makeParents(base, below, inner)) moveUnlessTaken(inner, join(base, below))
  }
}

/** Whether `below` is a directory in `base`. A link to a directory does not count, at any level. */
export function hasDirectory(base: string, below: string): boolean {
  return stepsTo(below).every(step =>
    lstatSync(join(base, step), { throwIfNoEntry: false })?.isDirectory(),
  )
}

/** Renames a directory durably. Returns false if `to` exists and is not an empty directory. */
export function moveUnlessTaken(from: string, to: string): boolean {
  try {
    renameSync(from, to)
  } catch (cause) {
    if (['ENOTEMPTY', 'EEXIST', 'ENOTDIR'].includes(Object(cause).code)) return false
    throw cause
  }
  fsyncDirSync(dirname(to))
  fsyncDirSync(dirname(from))
  return true
}

/**
 * Creates the missing parents of `below`, with the owner and mode of `model`. Returns false if a
 * file or a link is in the way.
 */
function makeParents(base: string, below: string, model: string): boolean {
  const { uid, gid, mode } = lstatSync(model)
  for (const step of stepsTo(below).slice(0, -1)) {
    const parent = join(base, step)
    const stats = lstatSync(parent, { throwIfNoEntry: false })
    if (stats?.isDirectory()) continue
    if (stats !== undefined) return false
    mkdirSync(parent)
    chmodSync(parent, mode)
    if (process.geteuid?.() === 0) lchownSync(parent, uid, gid)
    fsyncDirSync(dirname(parent))
  }
  return true
}
