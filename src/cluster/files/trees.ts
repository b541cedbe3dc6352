/** Copies trees between nodes. In both directions only the objects that are missing travel. */

import { systemClock } from '../../base/clock.ts'
import { FndError } from '../../base/errors.ts'
import { every } from '../../base/faults.ts'
import * as is from '../../base/shape.ts'
import type { NodeId } from '../../raft/core/types.ts'
import { storedTreeLimits } from '../../store/bundles/bundles.ts'
import { isObjectId } from '../../store/bundles/trees/entries.ts'
import { copyTree } from '../../store/bundles/trees/frames.ts'
import type { Trees } from '../../store/bundles/trees/trees.ts'
import type { PeerHandlers, Peers } from '../link/types.ts'
import { discard, fieldOf, hashOf, withStallTimeout } from './stream.ts'

export interface TreeTransferDeps {
  readonly trees: Trees
  readonly peers: Pick<Peers, 'upload' | 'download' | 'states'>
  readonly stallMs: number
  readonly closing: AbortSignal
}

const progressEveryMs = 1000

export class TreeTransfer {
  readonly #deps: TreeTransferDeps
  /** What peers are sending now, with the hash of its tree. */
  readonly #receiving = new Map<Promise<unknown>, string>()

  constructor(deps: TreeTransferDeps) {
    this.#deps = deps
  }

  get handlers(): Pick<PeerHandlers, 'uploads' | 'downloads'> {
    const { trees } = this.#deps
    return {
      uploads: {
        'tree.put': async ({ head }, body) => {
          const received = this.#receive(hashOf(head), body)
          this.#receiving.set(received, hashOf(head))
          return received.finally(() => this.#receiving.delete(received))
        },
      },
      downloads: {
        'tree.get': async ({ head }) => {
          if (!trees.touch(hashOf(head))) throw new FndError('bundle-not-found')
          return { head: {}, body: trees.read(idsOf(head)) }
        },
      },
    }
  }

  /** After `closing`: resolves when nothing is written any more. */
  settled(): Promise<unknown> {
    return Promise.allSettled(this.#receiving.keys())
  }

  /** Resolves with the bytes sent, once the tree is durable on the peer. */
  async send(to: NodeId, hash: string, onProgress: () => void): Promise<number> {
    const { trees, peers } = this.#deps
    const count = { bytes: 0 }
    // No bytes move while the peer links and flushes the files, which can take many seconds.
    const timer = every(systemClock, 'sending a tree', progressEveryMs, () => {
      if (peers.states().some(({ id, isConnected }) => id === to && isConnected)) onProgress()
    })
    try {
      await copyTree(async ({ ids }) => {
        const head = await peers.upload(to, 'tree.put', { hash }, counted(trees.read(ids), count))
        return { ids: idsOf(head), bytes: 0 }
      })
      return count.bytes
    } finally {
      timer[Symbol.dispose]()
    }
  }

  /** Resolves with the bytes fetched, once the tree is durable here. */
  async fetch(from: NodeId, hash: string): Promise<number> {
    const { trees, peers } = this.#deps
    // A deploy does not wait for the slowest node, which may still be receiving these files.
    const running = [...this.#receiving].flatMap(([done, its]) => (its === hash ? [done] : []))
    await Promise.allSettled(running)
    const count = { bytes: 0 }
    await copyTree(async ({ ids }) => {
      if (ids.length === 0) return trees.receive(hash, [], storedTreeLimits)
      const { body } = await peers.download(from, 'tree.get', { hash, ids })
      return this.#receive(hash, counted(body, count)).finally(() => discard(body))
    })
    return count.bytes
  }

  #receive(hash: string, body: AsyncIterable<Uint8Array>) {
    const { trees, stallMs, closing } = this.#deps
    return trees.receive(
      hash,
      withStallTimeout(systemClock, body, stallMs, closing),
      storedTreeLimits,
    )
  }
}

function idsOf(head: unknown): readonly string[] {
  return fieldOf(head, 'ids', is.array(isObjectId))
}

async function* counted(
  chunks: AsyncIterable<Uint8Array>,
  count: { bytes: number },
): AsyncGenerator<Uint8Array> {
  for await (const chunk of chunks) {
    count.bytes += chunk.length
    yield chunk
  }
}
