/** Group commit: items added in one turn, or while a batch is in flight, form one batch. */
import type { Content } from '../store/queue/commands.ts'

const itemsMax = 256
const bytesMax = 512 * 1024

export class Batcher<Item> {
  readonly #send: (items: Item[]) => Promise<void>
  readonly #bytesOf: (item: Item) => number
  readonly #items: Item[] = []
  #isBusy = false

  /** `send` rejects only on a bug. */
  constructor(send: (items: Item[]) => Promise<void>, bytesOf: (item: Item) => number) {
    this.#send = send
    this.#bytesOf = bytesOf
  }

  add(item: Item): void {
    this.#items.push(item)
    this.#flushSoon()
  }

  #flushSoon(): void {
    if (this.#isBusy || this.#items.length === 0) return
    this.#isBusy = true
    setImmediate(() => void this.#flush())
  }

  async #flush(): Promise<void> {
    let count = 0
    let bytes = 0
    for (const item of this.#items) {
      count += 1
      bytes += this.#bytesOf(item)
      if (count === itemsMax || bytes >= bytesMax) break
    }
    const batch = this.#items.splice(0, count)
    try {
      await this.#send(batch)
    } finally {
      this.#isBusy = false
      this.#flushSoon()
    }
  }
}

/** What a request or response adds to an entry of the log. */
export function inlineBytes(content: Content | undefined): number {
  return content === undefined ? 0 : content.head.length + content.body.length
}
