/**
 * The ordered stream of subscriber counts and messages to one peer. One batch is under way at a
 * time, and the next one grows meanwhile. After a failure, what was queued is dropped, and the two
 * nodes exchange all their counts again.
 */
import { FndError } from '../../base/errors.ts'
import * as is from '../../base/shape.ts'
import { withBytes } from '../../cluster/link/formats.ts'
import { PeerMethod } from '../../cluster/link/peer-method.ts'
import type { Peers } from '../../cluster/link/types.ts'
import type { Bytes } from '../../store/redis/codec.ts'
import { MessageBacklog } from './backlog.ts'

export interface BatchHead {
  /** The sender's counts in the body replace all known ones. */
  readonly isReset?: boolean
  /** The sender lacks the receiver's counts. */
  readonly wantsReset?: boolean
  /** In a response: the apps whose messages the node cannot deliver as fast as they arrive. */
  readonly busyApps?: readonly string[]
}

export interface PeerStreamDeps {
  readonly nodeId: number
  readonly peers: Pick<Peers, 'call'>
  /** Encodes the counts of this node. It may `write` some of them later instead. */
  readonly localCounts: () => Bytes
  readonly applyRecords: (body: Uint8Array) => void
  readonly forgetCounts: () => void
  readonly busyApps: () => readonly string[]
  readonly onFault: (cause: unknown) => void
}

interface Batch {
  text: Bytes
  /** The size of its messages, by app. */
  readonly bytesByApp: Map<string, number>
  readonly sent: PromiseWithResolvers<void>
}

const batchBytesMax = 512 * 1024

const batchFormat = withBytes(
  is.objectOf<BatchHead>({
    isReset: is.optional(is.boolean),
    wantsReset: is.optional(is.boolean),
    busyApps: is.optional(is.array(is.text)),
  }),
)

export const pubSubMethod = new PeerMethod('redis.pubsub', {
  request: batchFormat,
  response: batchFormat,
  // A node that is silent loses its connection sooner, which also fails the call.
  timeoutMs: 10_000,
})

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
  readonly #backlog = new MessageBacklog()
  #busyApps: readonly string[] = []
  readonly #deps: PeerStreamDeps

  constructor(deps: PeerStreamDeps) {
    this.#deps = deps
  }

  /** Whether the app's publishers and readers of counts must wait. */
  isBehind(appId: string): boolean {
    if (this.isDown) return false
    return !this.hasCounts || this.#backlog.isBusy(appId) || this.#busyApps.includes(appId)
  }

  /** Resolves when the peer has applied all that was written, or is down. */
  flushed(): Promise<void> | undefined {
    return this.isDown ? undefined : this.#last?.sent.promise
  }

  write(record: Bytes): void {
    if (!this.isDown) this.#append(record)
  }

  /** Returns false if too much is queued, and the message is dropped. */
  writeMessage(appId: string, record: Bytes): boolean {
    if (this.isDown) return true
    if (!this.#backlog.add(appId, record.length)) return false
    const { bytesByApp } = this.#append(record)
    bytesByApp.set(appId, (bytesByApp.get(appId) ?? 0) + record.length)
    return true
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
    const head: BatchHead = { wantsReset: !this.hasCounts, busyApps: this.#deps.busyApps() }
    return { head, body: Buffer.from(wantsReset ? this.#deps.localCounts() : '', 'latin1') }
  }

  #reset(body: Uint8Array): void {
    this.#deps.forgetCounts()
    this.hasCounts = true
    this.#deps.applyRecords(body)
  }

  #append(record: Bytes): Batch {
    let batch = this.#queue.at(-1)
    if (batch === undefined || batch.text.length >= batchBytesMax) {
      batch = { text: '', bytesByApp: new Map(), sent: Promise.withResolvers() }
      this.#last = batch
      this.#queue.push(batch)
    }
    batch.text += record
    if (!this.#isSending) setImmediate(() => void this.#sendAll())
    this.#isSending = true
    return batch
  }

  #finish({ bytesByApp, sent }: Batch): void {
    for (const [appId, bytes] of bytesByApp) this.#backlog.remove(appId, bytes)
    sent.resolve()
  }

  async #sendAll(): Promise<void> {
    for (let batch = this.#queue.shift(); batch !== undefined; batch = this.#queue.shift()) {
      try {
        await this.#send(batch.text)
        while (this.#mustReset) await this.#send('')
      } catch (error) {
        if (!(error instanceof FndError)) this.#deps.onFault(error)
        this.isDown = true
        this.hasCounts = false
        this.#mustReset = true
        this.#deps.forgetCounts()
        for (const dropped of this.#queue.splice(0)) this.#finish(dropped)
      }
      this.#finish(batch)
    }
    this.#last = undefined
    this.#isSending = false
  }

  async #send(records: Bytes): Promise<void> {
    const { peers, nodeId, localCounts } = this.#deps
    const head: BatchHead = { isReset: this.#mustReset, wantsReset: !this.hasCounts }
    const wasDown = this.isDown
    const body = Buffer.from(head.isReset ? records + localCounts() : records, 'latin1')
    const response = await pubSubMethod.call(peers, nodeId, { head, body })
    this.isDown = false
    this.#busyApps = response.head.busyApps ?? []
    // Changes were not queued while the peer was down, so it needs the counts once more.
    this.#mustReset = wasDown || response.head.wantsReset === true
    if (head.wantsReset && !this.hasCounts) this.#reset(response.body)
  }
}
