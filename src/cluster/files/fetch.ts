/**
 * Fetches files from other nodes, by hash. Files that calls wait for go before repairs. There is
 * one fetch per file at a time, which tries node after node until the bytes verify.
 */

import { FndError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import type { TimerClock } from '../../base/time/clock.ts'
import type { NodeId } from '../../raft/core/types.ts'
import { discard } from '../link/peer-stream.ts'
import type { PeerState, Peers } from '../link/types.ts'
import { type FileKind, operationalError } from './kind.ts'
import { getFileMethod } from './methods.ts'
import { withStallTimeout } from './stream.ts'
import type { TreeTransfer } from './trees.ts'

export interface FileFetcherDeps {
  readonly clock: TimerClock
  readonly kind: FileKind
  readonly peers: Pick<Peers, 'download' | 'states'>
  readonly trees: TreeTransfer | undefined
  readonly log: Logger
  /** A transfer is aborted when no byte arrives for this long. */
  readonly stallMs: number
  /** Aborts all fetches with `shutting-down`. */
  readonly closing: AbortSignal
}

interface Fetch {
  readonly done: Promise<void>
  readonly start: () => void
}

const fetchesMax = 4

export class FileFetcher {
  readonly #deps: FileFetcherDeps
  readonly #fetches = new Map<string, Fetch>()
  /** Fetches that have not started yet, in order. */
  readonly #urgent = new Set<Fetch>()
  readonly #background = new Set<Fetch>()
  #running = 0
  /** A failure is counted for each node that was tried. */
  readonly stats = { fetchedTotal: 0, fetchedBytesTotal: 0, fetchFailuresTotal: 0 }

  constructor(deps: FileFetcherDeps) {
    this.#deps = deps
  }

  isFetching(hash: string): boolean {
    return this.#fetches.has(hash)
  }

  /**
   * Resolves when the file is stored locally. Rejects with `FndError`: the kind's `notFound` if all
   * other nodes report that they lack it, its `unreachable` if some were unreachable or failed.
   */
  fetch(hash: string, isUrgent: boolean): Promise<void> {
    const known = this.#fetches.get(hash)
    if (known !== undefined) {
      if (isUrgent && this.#background.delete(known)) this.#urgent.add(known)
      return known.done
    }
    const started = Promise.withResolvers<void>()
    const fetch = { done: started.promise.then(() => this.#run(hash)), start: started.resolve }
    this.#fetches.set(hash, fetch)
    const queue = isUrgent ? this.#urgent : this.#background
    queue.add(fetch)
    this.#startNext()
    return fetch.done
  }

  /** After `closing`: resolves when nothing is written any more. */
  async settled(): Promise<void> {
    await Promise.allSettled(Array.from(this.#fetches.values(), ({ done }) => done))
  }

  #startNext(): void {
    for (const queue of [this.#urgent, this.#background]) {
      for (const fetch of queue) {
        if (this.#running >= fetchesMax) return
        queue.delete(fetch)
        this.#running += 1
        fetch.start()
      }
    }
  }

  async #run(hash: string): Promise<void> {
    const { kind, closing } = this.#deps
    try {
      if (closing.aborted) throw new FndError('shutting-down')
      if (!kind.keep(hash)) await this.#fetchFromAnyPeer(hash)
    } finally {
      this.#fetches.delete(hash)
      this.#running -= 1
      // Fetches that fail at once would otherwise follow each other without a turn for I/O.
      this.#deps.clock.soon(() => this.#startNext())
    }
  }

  async #fetchFromAnyPeer(hash: string): Promise<void> {
    const { kind, peers, closing } = this.#deps
    const failures: string[] = []
    for (const { id } of peers.states().toSorted(byProximity)) {
      const error = await this.#fetchFrom(id, hash)
      if (error === undefined) return
      if (closing.aborted) throw new FndError('shutting-down')
      // This node's own disk is full, so another peer would not help.
      if (error.code === 'disk-full') throw error
      if (error.code !== kind.notFound) failures.push(`node ${id}: ${error.message}`)
    }
    if (failures.length === 0) throw new FndError(kind.notFound, { detail: hash })
    throw new FndError(kind.unreachable, { detail: failures.join('; ') })
  }

  async #fetchFrom(id: NodeId, hash: string): Promise<FndError | undefined> {
    const { clock, kind, peers, trees, stallMs, closing, log } = this.#deps
    let body: AsyncIterable<Uint8Array> | undefined
    try {
      const response = await getFileMethod(kind).open(peers, id, { hash })
      body = response.body
      let bytes: number
      if (response.head.isTree) {
        if (trees === undefined) throw new FndError('invalid-field', { field: 'isTree' })
        bytes = await trees.fetch(id, hash)
      } else {
        bytes = response.head.bytes
        await kind.store(hash, { bytes, chunks: withStallTimeout(clock, body, stallMs, closing) })
      }
      log.debug({ kind: kind.name, hash, node: id, bytes }, 'fetched a file')
      this.stats.fetchedTotal += 1
      this.stats.fetchedBytesTotal += bytes
      return undefined
    } catch (cause) {
      const error = operationalError(cause, kind.unreachable)
      if (error.code !== kind.notFound) this.stats.fetchFailuresTotal += 1
      return error
    } finally {
      if (body !== undefined) discard(body)
    }
  }
}

/** Sorts connected peers first, then by round-trip time. */
function byProximity(a: PeerState, b: PeerState): number {
  return (
    Number(b.isConnected) - Number(a.isConnected) ||
    (a.rttMs ?? Number.MAX_VALUE) - (b.rttMs ?? Number.MAX_VALUE) ||
    a.id - b.id
  )
}
