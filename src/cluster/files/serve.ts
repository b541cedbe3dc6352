/** Peer handlers that check for a file, receive one, and send one. */

import type { TimerClock } from '../../base/clock.ts'
import { FndError } from '../../base/errors.ts'
import * as is from '../../base/shape.ts'
import { inHead } from '../link/formats.ts'
import { PeerMethod } from '../link/peer-method.ts'
import type { PeerHandlers } from '../link/types.ts'
import { type FileKind, keepIfIntact, operationalError } from './kind.ts'
import { fieldOf, hashOf, withStallTimeout } from './stream.ts'

export interface FileServer {
  readonly handlers: PeerHandlers
  /** After `closing`: resolves when nothing is written any more. */
  settled(): Promise<unknown>
}

export function hasFileMethod(kind: FileKind): PeerMethod<{ hash: string }, { isHeld: boolean }> {
  return new PeerMethod(`${kind.name}.has`, {
    request: inHead(is.object({ hash: is.text })),
    response: inHead(is.object({ isHeld: is.boolean })),
  })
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
      () => new FndError('bundle-hash-invalid'),
    ),
    uploads: {
      [`${kind.name}.put`]: async ({ head }, body) => {
        const content = {
          bytes: fieldOf(head, 'bytes', is.count),
          chunks: withStallTimeout(clock, body, stallMs, closing),
        }
        const stored = kind.store(hashOf(head), content)
        receiving.add(stored)
        try {
          await stored
          return {}
        } catch (cause) {
          throw operationalError(cause, 'store-failed')
        } finally {
          receiving.delete(stored)
        }
      },
    },
    downloads: {
      [`${kind.name}.get`]: async ({ head }) => {
        const hash = hashOf(head)
        // A peer usually fetches few objects of a tree, and verifies each.
        await kind.verify(hash, { isFull: kind.trees?.has(hash) !== true })
        if (kind.trees?.touch(hash)) return { head: { isTree: true }, body: new Blob().stream() }
        const content = kind.keep(hash) ? kind.open(hash) : undefined
        if (content === undefined) throw new FndError(kind.notFound)
        return { head: { bytes: content.bytes }, body: mapReadErrors(kind, content.chunks) }
      },
    },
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
