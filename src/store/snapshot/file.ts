/**
 * A snapshot is a whole database in one file, written by `VACUUM INTO`, with its metadata in its
 * own rows. Its name, `<index>-<term>-<SHA-256>`, is Raft's snapshot `data`, and the receiver
 * verifies the file against it.
 */

import { Database } from 'bun:sqlite'
import { existsSync, renameSync, rmSync } from 'node:fs'
import { dirname } from 'node:path'
import { FndError, StartError } from '../../base/errors.ts'
import { fsyncDirSync } from '../../base/files/fsync.ts'
import type { ConfState } from '../../raft/core/types.ts'
import { prepareMappedFile } from '../disk/btrfs.ts'
import { recoveryHint } from '../log/records.ts'
import { commandVersion } from '../state/codec.ts'
import { decodeConfState, schemaVersion } from '../state/schema.ts'

export interface SnapshotName {
  readonly index: number
  readonly term: number
  readonly sha256: string
}

/** A snapshot's metadata. */
export interface SnapshotMetadata {
  readonly index: number
  readonly term: number
  readonly confState: ConfState
  /** Version of the newest commands that may have been applied to it. */
  readonly clusterVersion: number
  readonly stateHash: string
}

export function snapshotName({ index, term, sha256 }: SnapshotName): string {
  return `${index}-${term}-${sha256}`
}

/** Throws `FndError` if the name is malformed. */
export function snapshotNameFrom(text: string): SnapshotName {
  const [, index, term, sha256] = /^(\d{1,16})-(\d{1,16})-([0-9a-f]{64})$/.exec(text) ?? []
  if (sha256 === undefined) {
    throw new FndError('snapshot-invalid', { detail: 'its name is malformed' })
  }
  return { index: Number(index), term: Number(term), sha256 }
}

/**
 * Reads a snapshot's metadata. Throws `FndError` `snapshot-invalid` if the file is not a snapshot,
 * or is from a newer fnd.
 */
export function describeSnapshot(path: string): SnapshotMetadata {
  try {
    using db = new Database(path, { readonly: true })
    const version = db.query<{ user_version: number }, []>('PRAGMA user_version').get()
    const found = version?.user_version ?? 0
    if (found > schemaVersion) throw new NewerVersionError(`schema ${found}`)
    const row = db
      .query<Record<string, string | number | Uint8Array>, []>('SELECT * FROM meta')
      .get()
    if (row === null) throw new FndError('snapshot-invalid', { detail: 'it has no meta row' })
    const clusterVersion = Number(row.cluster_version)
    if (clusterVersion > commandVersion)
      throw new NewerVersionError(`command version ${clusterVersion}`)
    return {
      index: Number(row.applied_index),
      term: Number(row.applied_term),
      confState: decodeConfState(String(row.conf_state)),
      clusterVersion,
      stateHash: Buffer.from(row.state_hash as Uint8Array).toString('hex'),
    }
  } catch (cause) {
    if (cause instanceof FndError) throw cause
    throw new FndError('snapshot-invalid', { detail: (cause as Error).message, cause })
  }
}

/** Whether the snapshot or state at `path` needs a newer fnd. False for a damaged file. */
export function isFromNewerFnd(path: string): boolean {
  try {
    describeSnapshot(path)
    return false
  } catch (cause) {
    return cause instanceof NewerVersionError
  }
}

class NewerVersionError extends FndError {
  constructor(what: string) {
    super('snapshot-invalid', { detail: `${what} is from a newer fnd; upgrade this node` })
  }
}

/** The error for a staged snapshot that is missing or incomplete. */
export function cannotInstall(path: string, problem: string): StartError {
  return new StartError(`The snapshot ${path} cannot be installed: ${problem}. ${recoveryHint}`)
}

/** Checks the whole file, and returns why it cannot be used as the state. */
export function findSnapshotProblem(path: string): string | undefined {
  if (!existsSync(path)) return 'the file does not exist'
  try {
    using db = new Database(path, { readonly: true })
    const row = db.query<{ quick_check: string }, []>('PRAGMA quick_check(1)').get()
    return row?.quick_check === 'ok' ? undefined : `quick_check says ${row?.quick_check}`
  } catch (cause) {
    return (cause as Error).message
  }
}

/**
 * Replaces a database, which must not be written or opened meanwhile, with the staged file. The old
 * WAL is durably removed first, because SQLite would apply it to the new database. Open connections
 * keep reading the old database, and closing them does not harm the new one: SQLite detects that
 * its file was moved.
 */
export function swapIn(staged: string, path: string): void {
  const dir = dirname(path)
  for (const suffix of ['-wal', '-shm']) rmSync(path + suffix, { force: true })
  prepareMappedFile(`${path}-shm`)
  fsyncDirSync(dir)
  renameSync(staged, path)
  fsyncDirSync(dir)
  fsyncDirSync(dirname(staged))
}
