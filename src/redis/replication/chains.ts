/**
 * Keeps the order of a session that has several batches under way. A batch runs only if the one
 * before it has run to its end. Forgetting a session is always safe: its next batch is skipped, and
 * the node sends it again.
 *
 * An answer without effects is not logged, so it can be lost, and its batch then runs again. That
 * must not happen after a later batch has had effects, which therefore logs the earlier answers.
 *
 * The rest of a batch that a pass has cut is a link like any other, and follows the batch's start.
 */
import { type Bytes, copyOf } from '../../store/redis/codec.ts'
import type { Batch } from './messages.ts'

interface Unlogged {
  readonly id: number
  readonly answer: Bytes
}

interface Chain {
  /** The last batch that has run, and how many of its requests if it was cut; otherwise 0. */
  readonly lastId: number
  readonly cutAt: number
  readonly unlogged: readonly Unlogged[]
  readonly bytes: number
}

/** Beyond this, waiting for the answers costs a session less than logging them. */
const sessionBytesMax = 64 * 1024
const bytesMax = 4 * 2 ** 20
/** About what a session takes in memory without answers. */
const chainBytes = 128
const none: readonly Unlogged[] = []

/** A batch with this much goes back to its node, which waits until the client has read it. */
const continuedBytesMax = 512 * 1024

/** What is left of a batch after these replies. Undefined if its node must send that again. */
export function restOf(batch: Batch, replies: readonly Bytes[]): Batch | undefined {
  const { id, link, earlier } = batch
  let replyBytes = earlier?.replyBytes ?? 0
  for (const reply of replies) replyBytes += reply.length
  if (link === undefined || replyBytes >= continuedBytesMax) return undefined
  return {
    ...batch,
    link: { previous: id, oldest: link.oldest },
    wasWatching: false,
    requests: batch.requests.slice(replies.length),
    earlier: { requests: (earlier?.requests ?? 0) + replies.length, replyBytes },
  }
}

export class Chains {
  /** By stream and session. Nodes do not report idle sessions that end, so all go at the limit. */
  readonly #streams = new Map<number, Map<number, Chain>>()
  #bytes = 0

  mayRun(stream: number, { session, link, earlier }: Batch): boolean {
    if (link === undefined || link.previous === 0) return true
    const chain = this.#streams.get(stream)?.get(session)
    return chain?.lastId === link.previous && chain.cutAt === (earlier?.requests ?? 0)
  }

  /** The answers before this batch that are not in the log, and that its node may still lack. */
  unloggedBefore(stream: number, batch: Batch): Bytes {
    let answers = ''
    for (const { answer } of this.#awaited(stream, batch)) answers += answer
    return answers
  }

  /** Records that the batch has run to its end, or up to `rest`. */
  complete(stream: number, batch: Batch, answer: Bytes, isLogged: boolean, rest?: Batch): void {
    if (batch.link === undefined || (!isLogged && answer.length > sessionBytesMax)) return
    const unlogged = isLogged
      ? none
      : [...this.#awaited(stream, batch), { id: batch.id, answer: copyOf(answer) }]
    let bytes = 0
    for (const each of unlogged) bytes += each.answer.length
    if (bytes > sessionBytesMax) return
    const cutAt = rest?.earlier?.requests ?? 0
    this.#record(stream, batch.session, { lastId: batch.id, cutAt, unlogged, bytes })
  }

  /** Records a batch that has run to its end elsewhere, with its answer in the log. */
  adopt(stream: number, session: number, id: number): void {
    this.#record(stream, session, { lastId: id, cutAt: 0, unlogged: none, bytes: 0 })
  }

  #record(stream: number, session: number, chain: Chain): void {
    const chains = this.#streams.get(stream) ?? new Map<number, Chain>()
    if (chains.size === 0) this.#streams.set(stream, chains)
    const before = chains.get(session)
    this.#bytes += chain.bytes + (before === undefined ? chainBytes : -before.bytes)
    chains.set(session, chain)
    if (this.#bytes <= bytesMax) return
    this.#streams.clear()
    this.#bytes = 0
  }

  #awaited(stream: number, { session, link }: Batch): readonly Unlogged[] {
    if (link === undefined || link.previous === 0) return none
    const unlogged = this.#streams.get(stream)?.get(session)?.unlogged ?? none
    return unlogged.filter(({ id }) => id >= link.oldest)
  }
}
