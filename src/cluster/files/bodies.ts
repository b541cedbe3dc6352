/** Large request and response bodies of queued calls as replicated files. */

import { FndError } from '../../base/errors.ts'
import { systemClock } from '../../base/time/clock.ts'
import type { Bodies } from '../../store/queue/bodies.ts'
import type { FileRef } from '../../store/queue/commands.ts'
import type { Queue } from '../../store/queue/queue.ts'
import { type FileKind, forEachInSlices } from './kind.ts'
import type { FileReplicator } from './replicator.ts'

export function bodyKind(queue: Queue, nameOf: (lane: string) => string): FileKind {
  const { bodies } = queue
  /** A snapshot may replace the queue between two slices of a scan. */
  function* whileReadable(read: () => Iterable<string>): Generator<string> {
    const throwIfUnreadable = () => {
      if (!queue.isReadable) throw new FndError('node-behind')
    }
    throwIfUnreadable()
    for (const key of read()) {
      yield key
      throwIfUnreadable()
    }
  }
  return {
    name: 'body',
    notFound: 'body-not-found',
    lost: 'body-damaged',
    unreachable: 'peer-unreachable',
    mayComeLater: false,
    referenced: () => whileReadable(() => queue.files()),
    isReferenced: hash => queue.isReadable && queue.hasFile(hash),
    verify: (hash, effort) => bodies.verify(hash, effort),
    isCheckedAtStart: false,
    damaged: bodies.damaged,
    describe: hash => `the file bodies/${hash} of a queued call`,
    stored: () => bodies.listStored(),
    keep: hash => bodies.touch(hash),
    open(hash) {
      const bytes = bodies.sizeOf(hash)
      return bytes === undefined ? undefined : { bytes, chunks: bodies.read(hash) }
    },
    store: (hash, { bytes, chunks }) =>
      bodies.put(chunks, bytes, file => {
        if (file.hash !== hash) throw new FndError('store-failed', { detail: `${hash} is damaged` })
      }),
    async dependents(hashes) {
      const found: string[] = []
      const ids = whileReadable(() => queue.callIds())
      await forEachInSlices(systemClock, ids, id => {
        const row = queue.call(id)
        if (row === undefined || row.state === 'cancelled') return
        const [part, content] =
          row.state === 'done' ? ['response', queue.response(id)] : ['body', queue.request(id)]
        if (hashes.has(content?.file?.hash ?? '')) {
          found.push(`the ${part} of call ${id} (${nameOf(row.fnId)})`)
        }
      })
      return found
    },
  }
}

/** The body store as the queue uses it. All methods reject with `FndError`. */
export class ReplicatedBodies {
  readonly #bodies: Bodies
  readonly #replicator: FileReplicator

  constructor(bodies: Bodies, replicator: FileReplicator) {
    this.#bodies = bodies
    this.#replicator = replicator
  }

  /** Resolves when the file is on a majority of the voters. The caller bounds `chunks`. */
  async put(chunks: AsyncIterable<Uint8Array>, check?: (file: FileRef) => void): Promise<FileRef> {
    const file = await this.#bodies.put(chunks, Number.POSITIVE_INFINITY, check)
    await this.#replicator.replicate(file.hash)
    return file
  }

  /** Rejects with `body-not-found` or `body-damaged` only when no node has a good copy. */
  async ensure(hash: string): Promise<void> {
    await this.#bodies.verify(hash, { isFull: true })
    return this.#replicator.fetch(hash)
  }

  async read(hash: string): Promise<ReadableStream<Uint8Array>> {
    await this.ensure(hash)
    return this.#bodies.read(hash)
  }
}
