/** Moves copied files to their destination. Nothing else may change either side meanwhile. */

import {
  accessSync,
  chmodSync,
  constants,
  lchownSync,
  lstatSync,
  mkdirSync,
  readdirSync,
} from 'node:fs'
import { basename, join, parse, relative } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { findLogSuffixes, isDatabase, sqliteLogSuffixes } from '../../base/files/sqlite-file.ts'
import { DatabasePlan } from '../copying/database-plan.ts'
import {
  inodeAt,
  type Move,
  makeMoves,
  type ReplaceDirectory,
  withJournal,
} from '../copying/moves.ts'
import type { ChangedDatabase } from '../copying/outcome.ts'

/** Deleted when a database is replaced, or SQLite would apply the old journals to the new file. */
const journalSuffixes = [...sqliteLogSuffixes, '-shm']

export interface MergeOptions {
  /** Directories that exist get the owner and mode of the copied ones. */
  readonly keepsOwners?: boolean
  /** A file gets the owner and mode of the one that it replaces, as with `cp`. */
  readonly keepsReplacedOwners?: boolean
  /**
   * Replaces a database's directory. Set only for a volume: no snapshot has local files, so those
   * are never deleted.
   */
  readonly replaceDirectory?: ReplaceDirectory
  /** The file from which `completeMoves` can finish the merge after a crash. */
  readonly journal?: string
}

export interface Merged {
  /** The new paths of the logs that came with a SQLite database. */
  readonly logs: string[]
  readonly databases: ChangedDatabase[]
}

/**
 * `source` holds one file or directory, which goes to `names` below `base`. A directory's content
 * is added to what is there. A file goes into an existing directory, or else gets that name.
 * A SQLite database may come with its logs, which follow it. The data directories of two
 * database servers are never merged.
 */
export function mergeInto(
  source: string,
  base: string,
  names: readonly string[],
  options: MergeOptions = {},
): Merged {
  const to = join(base, ...names)
  const parents = names.map((_, count) => join(base, ...names.slice(0, count)))
  const obstacle = parents.find(path => kindOf(path) === 'other')
  if (obstacle !== undefined) throw refusal(`${basename(obstacle)} is not a directory`)
  const { from, target, logs } = locate(source, to)
  const isVolume = options.replaceDirectory !== undefined
  const plan = new DatabasePlan({
    from: latin1Of(from),
    to: latin1Of(target),
    top: latin1Of(isVolume ? base : parse(base).root),
    mayReplace: isVolume,
  })
  for (const suffix of ['', ...logs])
    checkMove(Buffer.from(from + suffix), Buffer.from(target + suffix), plan)
  for (const parent of parents.filter(path => kindOf(path) === undefined)) {
    mkdirSync(parent)
    copyOwner(options.keepsOwners ? base : source, parent)
  }
  const moves = ['', ...logs].flatMap(suffix => [
    ...prepareMoves(Buffer.from(from + suffix), Buffer.from(target + suffix), plan, options),
  ])
  const run = () => makeMoves(moves, options.replaceDirectory)
  if (options.journal === undefined) run()
  else withJournal(options.journal, moves, run)
  const databases = [...plan.replaced, ...plan.extended].map(([path, server]) => ({
    path: relative(to, Buffer.from(path, 'latin1').toString()),
    server,
    isReplaced: plan.replaced.has(path),
  }))
  return { logs: logs.map(suffix => target + suffix), databases }
}

export interface Replaced {
  /** Missing for the journal of a replaced database, which is only deleted. */
  readonly from: Buffer
  readonly to: Buffer
}

/** Lists the files that `mergeInto(source, to, [])` would replace or delete. */
export function* findReplaced(source: string, to: string): Generator<Replaced> {
  const { from, target } = locate(source, to)
  yield* walkReplaced(Buffer.from(from), Buffer.from(target))
}

function* walkReplaced(from: Buffer, to: Buffer): Generator<Replaced> {
  if (kindOf(to) === 'other') yield { from, to }
  if (kindOf(from) !== 'directory') {
    // A journal that has a counterpart in a copied directory is listed a second time.
    for (const suffix of isDatabase(from) ? sqliteLogSuffixes : [])
      if (kindOf(append(to, suffix)) === 'other')
        yield { from: append(from, suffix), to: append(to, suffix) }
  } else if (kindOf(to) === 'directory') {
    for (const name of readdirSync(from, 'latin1'))
      yield* walkReplaced(append(from, `/${name}`), append(to, `/${name}`))
  }
}

/** Finds the one entry of `source`, the suffixes of its logs, and the path that it gets. */
function locate(source: string, to: string): { from: string; target: string; logs: string[] } {
  const [name, ...others] = readdirSync(source).sort()
  const logs = name === undefined ? [] : findLogSuffixes(join(source, name))
  if (name === undefined || others.length > logs.length)
    throw refusal('expected one file or directory')
  const from = join(source, name)
  const target = kindOf(from) === 'other' && kindOf(to) === 'directory' ? join(to, name) : to
  return { from, target, logs }
}

/** Throws `FndError` for anything that would stop the copy halfway. */
function checkMove(from: Buffer, to: Buffer, plan: DatabasePlan): void {
  if (kindOf(to) !== 'directory') return
  if (kindOf(from) !== 'directory') throw refusal(`${basename(String(to))} is a directory`)
  try {
    accessSync(to, constants.W_OK | constants.X_OK)
  } catch {
    throw refusal(`the directory ${basename(String(to))} is read-only; change its mode first`)
  }
  if (plan.replaced.has(latin1Of(to))) return
  for (const name of readdirSync(from, 'latin1'))
    checkMove(append(from, `/${name}`), append(to, `/${name}`), plan)
}

function copyOwner(model: string | Buffer, path: string | Buffer): void {
  const { uid, gid, mode } = lstatSync(model)
  lchownSync(path, uid, gid)
  chmodSync(path, mode)
}

/** Sets the owners and modes, and yields the renames. */
function* prepareMoves(
  from: Buffer,
  to: Buffer,
  plan: DatabasePlan,
  options: MergeOptions,
): Generator<Move> {
  const move = { from: latin1Of(from), to: latin1Of(to), inode: inodeAt(from) }
  if (options.replaceDirectory && plan.replaced.has(latin1Of(to))) {
    // PostgreSQL checks the owner and mode of its directory. Only root can change the owner.
    const mayCopyOwner = [0, lstatSync(to).uid].includes(process.geteuid?.() ?? 0)
    if (!options.keepsOwners && mayCopyOwner) copyOwner(to, from)
    yield move
    return
  }
  if (kindOf(to) === 'directory') {
    if (options.keepsOwners) copyOwner(from, to)
    // In this order, a database comes before its own journals.
    for (const name of readdirSync(from, 'latin1').sort())
      yield* prepareMoves(append(from, `/${name}`), append(to, `/${name}`), plan, options)
    return
  }
  const isFile = (path: Buffer) => lstatSync(path, { throwIfNoEntry: false })?.isFile()
  if (options.keepsReplacedOwners && isFile(from) && isFile(to)) copyOwner(to, from)
  const obsolete = isDatabase(from) ? journalSuffixes.map(suffix => move.to + suffix) : []
  yield { ...move, obsolete: [...obsolete, move.to] }
}

/** Paths are bytes, because a name need not be UTF-8. */
function append(path: Buffer, latin1: string): Buffer {
  return Buffer.concat([path, Buffer.from(latin1, 'latin1')])
}

function latin1Of(path: string | Buffer): string {
  return Buffer.from(path).toString('latin1')
}

/** A link to a directory is not a directory. */
function kindOf(path: string | Buffer): 'directory' | 'other' | undefined {
  const stats = lstatSync(path, { throwIfNoEntry: false })
  return stats && (stats.isDirectory() ? 'directory' : 'other')
}

function refusal(detail: string): FndError {
  return new FndError('volume-refused', { detail })
}
