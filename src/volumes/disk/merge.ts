/** Moves copied files to their destination. Nothing else may change either side meanwhile. */

import {
  accessSync,
  chmodSync,
  constants,
  lchownSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  renameSync,
  unlinkSync,
} from 'node:fs'
import { basename, join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { findLogSuffixes, isDatabase, sqliteLogSuffixes } from '../../base/files/sqlite-file.ts'

/** SQLite would apply these files of the old database to the new one. */
const journalSuffixes = [...sqliteLogSuffixes, '-shm']

export interface MergeOptions {
  /** Directories that exist get the owner and mode of the copied ones. */
  readonly keepsOwners?: boolean
  /** A file gets the owner and mode of the one that it replaces, as with `cp`. */
  readonly keepsReplacedOwners?: boolean
}

/**
 * `source` holds one file or directory, which goes to `names` below `base`. A directory's content
 * is added to what is there. A file goes into an existing directory, or else gets that name.
 * A SQLite database may come with its logs, which follow it. Returns their new paths.
 */
export function mergeInto(
  source: string,
  base: string,
  names: readonly string[],
  options: MergeOptions = {},
): string[] {
  const [name, ...others] = readdirSync(source).sort()
  const logs = name === undefined ? [] : findLogSuffixes(join(source, name))
  if (name === undefined || others.length > logs.length)
    throw refusal('expected one file or directory')
  const from = join(source, name)
  let to = base
  for (const next of names) {
    if (kindOf(to) === undefined) {
      mkdirSync(to)
      copyOwner(options.keepsOwners ? base : source, to)
    }
    if (kindOf(to) !== 'directory') throw refusal(`${basename(to)} is not a directory`)
    to = join(to, next)
  }
  const target = kindOf(from) === 'other' && kindOf(to) === 'directory' ? join(to, name) : to
  for (const suffix of ['', ...logs])
    checkMove(Buffer.from(from + suffix), Buffer.from(target + suffix))
  for (const suffix of ['', ...logs])
    move(Buffer.from(from + suffix), Buffer.from(target + suffix), options)
  return logs.map(suffix => target + suffix)
}

/** Finds what would stop a copy halfway. */
function checkMove(from: Buffer, to: Buffer): void {
  if (kindOf(to) !== 'directory') return
  if (kindOf(from) !== 'directory') throw refusal(`${basename(String(to))} is a directory`)
  try {
    accessSync(to, constants.W_OK | constants.X_OK)
  } catch {
    throw refusal(`the directory ${basename(String(to))} is read-only; change its mode first`)
  }
  for (const name of readdirSync(from, 'latin1'))
    checkMove(append(from, `/${name}`), append(to, `/${name}`))
}

function copyOwner(model: string | Buffer, path: string | Buffer): void {
  const { uid, gid, mode } = lstatSync(model)
  lchownSync(path, uid, gid)
  chmodSync(path, mode)
}

function move(from: Buffer, to: Buffer, options: MergeOptions): void {
  if (kindOf(to) === 'directory') {
    if (options.keepsOwners) copyOwner(from, to)
    // In this order, a database comes before its own journals.
    for (const name of readdirSync(from, 'latin1').sort())
      move(append(from, `/${name}`), append(to, `/${name}`), options)
    return
  }
  const isFile = (path: Buffer) => lstatSync(path, { throwIfNoEntry: false })?.isFile()
  if (options.keepsReplacedOwners && isFile(from) && isFile(to)) copyOwner(to, from)
  const obsolete = isDatabase(from) ? journalSuffixes.map(suffix => append(to, suffix)) : []
  for (const path of [...obsolete, to]) if (kindOf(path) === 'other') unlinkSync(path)
  renameSync(from, to)
}

/** Paths are bytes, because a name need not be UTF-8. */
function append(path: Buffer, latin1: string): Buffer {
  return Buffer.concat([path, Buffer.from(latin1, 'latin1')])
}

/** A link to a directory is not a directory. */
function kindOf(path: string | Buffer): 'directory' | 'other' | undefined {
  const stats = lstatSync(path, { throwIfNoEntry: false })
  return stats && (stats.isDirectory() ? 'directory' : 'other')
}

function refusal(detail: string): FndError {
  return new FndError('volume-refused', { detail })
}
