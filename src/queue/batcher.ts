/**
 * Group commit: items added in one turn, or while they have to wait, form one batch. Several
 * batches can be in flight, so that an item need not wait for the round trips of earlier ones.
 */
import type { TimerClock } from '../base/time/clock.ts'
import type { AttemptEnd, Content } from '../store/queue/commands.ts'

const itemsMax = 256
const bytesMax = 512 * 1024
const batchesMax = 8
/**
 * A further batch needs as many items as are in flight, less this number. A few items then never
 * wait. Under load they wait for part of a round trip, since every node pays for each batch.
 */
const overlapAllowance = 3

export interface BatcherDeps<Item> {
  readonly clock: Pick<TimerClock, 'soon'>
  /** Calls `done` once, when the batch has succeeded or finally failed. */
  readonly send: (items: readonly Item[], done: () => void) => void
  readonly bytesOf: (item: Item) => number
  /**
   * A batch that is sent again can be overtaken. Items with the same key, unless that is `''`, are
   * therefore never in two batches at once, which keeps their order.
   */
  readonly keyOf: (item: Item) => string
}

export class Batcher<Item> {
  readonly #deps: BatcherDeps<Item>
  readonly #items: Item[] = []
  readonly #inFlight = new Set<readonly Item[]>()
  #itemsInFlight = 0
  #isFlushDue = false

  constructor(deps: BatcherDeps<Item>) {
    this.#deps = deps
  }

  add(item: Item): void {
    this.#items.push(item)
    this.#flushSoon()
  }

  #flushSoon(): void {
    if (this.#isFlushDue || this.#items.length === 0 || !this.#maySend()) return
    this.#isFlushDue = true
    this.#deps.clock.soon(this.#flush)
  }

  #maySend(): boolean {
    if (this.#inFlight.size >= batchesMax) return false
    return this.#items.length >= Math.min(itemsMax, this.#itemsInFlight - overlapAllowance)
  }

  readonly #flush = (): void => {
    this.#isFlushDue = false
    const batch = this.#items.splice(0, this.#countSendable())
    if (batch.length === 0) return
    this.#inFlight.add(batch)
    this.#itemsInFlight += batch.length
    this.#deps.send(batch, () => {
      this.#inFlight.delete(batch)
      this.#itemsInFlight -= batch.length
      this.#flushSoon()
    })
    this.#flushSoon()
  }

  #countSendable(): number {
    const { bytesOf, keyOf } = this.#deps
    const busyKeys = new Set<string>()
    for (const batch of this.#inFlight) for (const item of batch) busyKeys.add(keyOf(item))
    busyKeys.delete('')
    let count = 0
    let bytes = 0
    for (const item of this.#items) {
      if (count === itemsMax || bytes >= bytesMax || busyKeys.has(keyOf(item))) break
      count += 1
      bytes += bytesOf(item)
    }
    return count
  }
}

/** What a request or response adds to an entry of the log. */
export function inlineBytes(content: Content | undefined): number {
  return content === undefined ? 0 : content.head.length + content.body.length
}

/** What the result of an attempt adds to an entry of the log. */
export function endBytes({ answer, followUps }: AttemptEnd): number {
  let bytes = inlineBytes(answer)
  for (const { request } of followUps) bytes += inlineBytes(request)
  return bytes
}
