/**
 * A kind of content-addressed file that the replicated state refers to. Replication, repair, the
 * checks of membership changes and the status reports work on this interface alone.
 */
import { AssertionError, type ErrorCode, FndError } from '../../base/errors.ts'
import type { Trees } from '../../store/bundles/trees/trees.ts'

export interface FileKind {
  /** Also the prefix of the peer methods `has`, `put` and `get`. */
  readonly name: string
  /** The error when every node says that it lacks a file. */
  readonly notFound: ErrorCode
  /** The error when a node that may hold a file does not deliver it. */
  readonly unreachable: ErrorCode
  /** Whether a change may refer to a file that has not been uploaded yet. */
  readonly mayComeLater: boolean
  /** The files that the applied state refers to. Throws `FndError` while it cannot be read. */
  referenced(): Iterable<string>
  isReferenced(hash: string): boolean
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

/** A failing disk or connection is an operational error, not a bug. */
export function asFndError(cause: unknown, code: ErrorCode): FndError {
  if (cause instanceof AssertionError) throw cause
  if (cause instanceof FndError) return cause
  const isFull = ['ENOSPC', 'EDQUOT'].includes(Object(cause).code)
  return new FndError(isFull ? 'disk-full' : code, { detail: String(cause), cause })
}

const sliceSize = 1000

/** Visits many items without blocking the event loop for long. */
export async function forEachInSlices<T>(
  items: Iterable<T>,
  visit: (item: T) => void,
): Promise<void> {
  let count = 0
  for (const item of items) {
    visit(item)
    count += 1
    if (count % sliceSize === 0) await new Promise(resolve => setImmediate(resolve))
  }
}
