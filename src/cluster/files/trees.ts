/** Copies trees between nodes. In both directions only the objects that are missing travel. */

import { FndError } from '../../base/errors.ts'
import { every } from '../../base/faults.ts'
import * as is from '../../base/shape.ts'
import { systemClock } from '../../base/time/clock.ts'
import type { NodeId } from '../../raft/core/types.ts'
import { storedTreeLimits } from '../../store/bundles/bundles.ts'
import { isObjectId } from '../../store/bundles/trees/entries.ts'
import { copyTree } from '../../store/bundles/trees/frames.ts'
import type { Trees } from '../../store/bundles/trees/trees.ts'
import { discard, PeerDownload, PeerUpload } from '../link/peer-stream.ts'
import type { PeerHandlers, Peers } from '../link/types.ts'
import { isFileRequest, refuseFileRequest } from './methods.ts'
import { withStallTimeout } from './stream.ts'

export interface TreeTransferDeps {
  readonly trees: Trees
  readonly peers: Pick<Peers, 'upload' | 'download' | 'states'>
  readonly stallMs: number
  readonly closing: AbortSignal
}

/** The body holds objects of the tree. The response names those that the receiver still lacks. */
const putTreeMethod = new PeerUpload('tree.put', {
  request: isFileRequest,
  response: is.object({ ids: is.array(isObjectId) }),
})
const getTreeMethod = new PeerDownload('tree.get', {
  request: is.object({ hash: is.text, ids: is.array(isObjectId) }),
  response: is.unknown,
})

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
      uploads: putTreeMethod.serve(({ hash }, body) => {
        const received = this.#receive(hash, body)
        this.#receiving.set(received, hash)
        return received.finally(() => this.#receiving.delete(received))
      }, refuseFileRequest),
      downloads: getTreeMethod.serve(({ hash, ids }) => {
        if (!trees.touch(hash)) throw new FndError('bundle-not-found')
        return { head: {}, body: trees.read(ids) }
      }, refuseFileRequest),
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
        const objects = counted(trees.read(ids), count)
        const missing = await putTreeMethod.send(peers, to, { hash }, objects)
        return { ids: missing.ids, bytes: 0 }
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
      const { body } = await getTreeMethod.open(peers, from, { hash, ids })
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

async function* counted(
  chunks: AsyncIterable<Uint8Array>,
  count: { bytes: number },
): AsyncGenerator<Uint8Array> {
  for await (const chunk of chunks) {
    count.bytes += chunk.length
    yield chunk
  }
}
