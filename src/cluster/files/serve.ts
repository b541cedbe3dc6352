/** Peer handlers that check for a file, receive one, and send one. */

import { FndError } from '../../base/errors.ts'
import type { TimerClock } from '../../base/time/clock.ts'
import type { PeerHandlers } from '../link/types.ts'
import { type FileKind, keepIfIntact, operationalError } from './kind.ts'
import { getFileMethod, hasFileMethod, putFileMethod, refuseFileRequest } from './methods.ts'
import { withStallTimeout } from './stream.ts'

export interface FileServer {
  readonly handlers: PeerHandlers
  /** After `closing`: resolves when nothing is written any more. */
  settled(): Promise<unknown>
}

/** An upload is aborted when nothing arrives for `stallMs`, or when `closing` fires. */
export function serveFiles(
  clock: TimerClock,
  kind: FileKind,
  stallMs: number,
  closing: AbortSignal,
): FileServer {
  const receiving = new Set<Promise<unknown>>()
  const handlers: PeerHandlers = {
    // The peer will count this copy, so it must not be garbage-collected right now.
    calls: hasFileMethod(kind).serve(
      async ({ hash }) => ({ isHeld: await keepIfIntact(kind, hash) }),
      refuseFileRequest,
    ),
    uploads: putFileMethod(kind).serve(async ({ hash, bytes }, body) => {
      const chunks = withStallTimeout(clock, body, stallMs, closing)
      const stored = kind.store(hash, { bytes, chunks })
      receiving.add(stored)
      try {
        await stored
        return {}
      } catch (cause) {
        throw operationalError(cause, 'store-failed')
      } finally {
        receiving.delete(stored)
      }
    }, refuseFileRequest),
    downloads: getFileMethod(kind).serve(async ({ hash }) => {
      // A peer usually fetches few objects of a tree, and verifies each.
      await kind.verify(hash, { isFull: kind.trees?.has(hash) !== true })
      if (kind.trees?.touch(hash)) return { head: { isTree: true }, body: new Blob().stream() }
      const content = kind.keep(hash) ? kind.open(hash) : undefined
      if (content === undefined) throw new FndError(kind.notFound)
      return { head: { bytes: content.bytes }, body: mapReadErrors(kind, content.chunks) }
    }, refuseFileRequest),
  }
  return { handlers, settled: () => Promise.allSettled(receiving) }
}

async function* mapReadErrors(
  kind: FileKind,
  chunks: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  try {
    yield* chunks
  } catch (cause) {
    throw operationalError(cause, kind.notFound)
  }
}
