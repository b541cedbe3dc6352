/**
 * The ordered stream of subscriber counts and messages to one peer. One batch is under way at a
 * time, and the next one grows meanwhile. After a failure, what was queued is dropped, and the two
 * nodes exchange all their counts again.
 */
import { FndError } from '../../base/errors.ts'
import type { Peers } from '../../cluster/link/types.ts'
import type { Bytes } from '../types.ts'

export const pubSubMethod = 'redis.pubsub'

export interface BatchHead {
  /** The body has all of the sender's counts, which replace the known ones. */
  readonly isReset?: boolean
  /** The sender lacks the receiver's counts. */
  readonly wantsReset?: boolean
}

export interface PeerStreamDeps {
  readonly nodeId: number
  readonly peers: Pick<Peers, 'call'>
  /** Encodes all counts of this node. */
  readonly localCounts: () => Bytes
  readonly applyRecords: (body: Uint8Array) => void
  readonly forgetCounts: () => void
}

interface Batch {
  text: Bytes
  readonly sent: PromiseWithResolvers<void>
}

const batchBytesMax = 512 * 1024
/** Above this, publishers wait. */
const queuedBatchesMax = 8
/** Scripts cannot wait, so above this their messages are dropped. */
const keptBatchesMax = 128
/** A node that is silent loses its connection sooner, which also fails the call. */
const timeoutMs = 10_000

export class PeerStream {
  /** The last call failed. Nothing is queued for the peer, and nothing waits for it. */
  isDown = false
  /** Whether this node knows the peer's counts. */
  hasCounts = false
  #mustReset = true
  #isSending = false
  /** The batches that have not been started. */
  readonly #queue: Batch[] = []
  #last: Batch | undefined
  readonly #deps: PeerStreamDeps

  constructor(deps: PeerStreamDeps) {
    this.#deps = deps
  }

  /** Publishers and readers of counts must wait for `flushed`. */
  get isBehind(): boolean {
    return !this.isDown && (!this.hasCounts || this.#queue.length > queuedBatchesMax)
  }

  /** Resolves when the peer has applied all that was written, or is down. */
  flushed(): Promise<void> | undefined {
    return this.isDown ? undefined : this.#last?.sent.promise
  }

  write(record: Bytes): void {
    if (!this.isDown) this.#append(record)
  }

  writeMessage(record: Bytes): void {
    if (this.#queue.length < keptBatchesMax) this.write(record)
  }

  /** Finds out whether the peer responds, and exchanges counts if either side lacks them. */
  probe(): void {
    this.#append('')
  }

  /** Handles a batch from the peer, and returns the response. */
  receive({ isReset, wantsReset }: BatchHead, body: Uint8Array) {
    if (isReset) this.#reset(body)
    else this.#deps.applyRecords(body)
    if (this.isDown) this.probe()
    this.isDown = false
    const head: BatchHead = { wantsReset: !this.hasCounts }
    return { head, body: Buffer.from(wantsReset ? this.#deps.localCounts() : '', 'latin1') }
  }

  #reset(body: Uint8Array): void {
    this.#deps.forgetCounts()
    this.hasCounts = true
    this.#deps.applyRecords(body)
  }

  #append(record: Bytes): void {
    const open = this.#queue.at(-1)
    if (open !== undefined && open.text.length < batchBytesMax) open.text += record
    else {
      this.#last = { text: record, sent: Promise.withResolvers() }
      this.#queue.push(this.#last)
    }
    if (this.#isSending) return
    this.#isSending = true
    setImmediate(() => void this.#sendAll())
  }

  async #sendAll(): Promise<void> {
    for (let batch = this.#queue.shift(); batch !== undefined; batch = this.#queue.shift()) {
      try {
        await this.#send(batch.text)
        while (this.#mustReset) await this.#send('')
      } catch (error) {
        if (!(error instanceof FndError)) throw error
        this.isDown = true
        this.hasCounts = false
        this.#mustReset = true
        this.#deps.forgetCounts()
        for (const dropped of this.#queue.splice(0)) dropped.sent.resolve()
      }
      batch.sent.resolve()
    }
    this.#last = undefined
    this.#isSending = false
  }

  async #send(records: Bytes): Promise<void> {
    const { peers, nodeId, localCounts } = this.#deps
    const head: BatchHead = { isReset: this.#mustReset, wantsReset: !this.hasCounts }
    const wasDown = this.isDown
    const body = Buffer.from(head.isReset ? records + localCounts() : records, 'latin1')
    const response = await peers.call(nodeId, pubSubMethod, head, { body, timeoutMs })
    this.isDown = false
    // Changes were not queued while the peer was down, so it needs the counts once more.
    this.#mustReset = wasDown || (response.head as BatchHead).wantsReset === true
    if (head.wantsReset && !this.hasCounts) this.#reset(response.body)
  }
}
