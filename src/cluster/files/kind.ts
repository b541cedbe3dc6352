/**
 * A kind of content-addressed file that the replicated state refers to. Replication, repair, the
 * checks of membership changes and the status reports work on this interface alone.
 */

import { AssertionError, type ErrorCode, FndError } from '../../base/errors.ts'
import type { TimerClock } from '../../base/time/clock.ts'
import { nextTurn } from '../../base/time/wait.ts'
import type { Effort } from '../../store/bundles/compare.ts'
import type { Trees } from '../../store/bundles/trees/trees.ts'
import type { DamagedFiles } from '../../store/damaged-files.ts'

export interface FileKind {
  /** Also the prefix of the peer methods `has`, `put` and `get`. */
  readonly name: string
  /** The error when every node says that it lacks a file. */
  readonly notFound: ErrorCode
  /** The same, when this node's copy is damaged. */
  readonly lost: ErrorCode
  /** The error when a node that may hold a file does not deliver it. */
  readonly unreachable: ErrorCode
  /** Whether a change may refer to a file that has not been uploaded yet. */
  readonly mayComeLater: boolean
  /** The files that the applied state refers to. Throws `FndError` while it cannot be read. */
  referenced(): Iterable<string>
  isReferenced(hash: string): boolean
  /** Checks the local copy, if there is one. A damaged one then counts as not stored. */
  verify(hash: string, effort?: Effort): Promise<void>
  /** Whether to check all files when the node starts, so that no call waits for that. */
  readonly isCheckedAtStart: boolean
  readonly damaged: DamagedFiles
  /** Names a file for an operator. */
  describe(hash: string): string
  /** The files that are durable on this node. */
  stored(): Promise<ReadonlySet<string>>
  /** Whether the file is durable locally. Also protects it from garbage collection for a while. */
  keep(hash: string): boolean
  open(hash: string): FileContent | undefined
  /** Verifies the content, and resolves when it is durable. */
  store(hash: string, content: FileContent): Promise<unknown>
  /** Holds the files of this kind that travel object by object, not by `open` and `store`. */
  readonly trees?: Trees
  /** What cannot run without these files, in words for an operator. */
  dependents(hashes: ReadonlySet<string>): Promise<readonly string[]>
}

export interface FileContent {
  readonly bytes: number
  readonly chunks: AsyncIterable<Uint8Array>
}

export interface FileRef {
  readonly kind: string
  readonly hash: string
}

/** Like `keep`, for a copy that will be counted or sent. Rejects with `FndError`. */
export async function keepIfIntact(
  kind: FileKind,
  hash: string,
  effort?: Effort,
): Promise<boolean> {
  await kind.verify(hash, effort)
  return kind.keep(hash)
}

/** A failing disk or connection is an operational error, not a bug. */
export function operationalError(cause: unknown, code: ErrorCode): FndError {
  if (cause instanceof AssertionError) throw cause
  if (cause instanceof FndError) return cause
  const isFull = ['ENOSPC', 'EDQUOT'].includes(Object(cause).code)
  return new FndError(isFull ? 'disk-full' : code, { detail: String(cause), cause })
}

const sliceSize = 1000

/** Visits many items without blocking the event loop for long. */
export async function forEachInSlices<T>(
  clock: TimerClock,
  items: Iterable<T>,
  visit: (item: T) => void,
): Promise<void> {
  let count = 0
  for (const item of items) {
    visit(item)
    count += 1
    if (count % sliceSize === 0) await nextTurn(clock)
  }
}
