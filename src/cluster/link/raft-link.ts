/**
 * Sends Raft's messages to one peer, on a connection of their own, so that they never wait behind
 * bulk data. Entries leave at once, and the other messages of a turn share one write. Messages that
 * cannot be sent soon are dropped, since Raft retransmits.
 */

import { every } from '../../base/faults.ts'
import { backoffMs } from '../../base/time/backoff.ts'
import { systemClock } from '../../base/time/clock.ts'
import type { Message, NodeId } from '../../raft/core/types.ts'
import { batchEnd, encodeMessages, messageBytes } from '../../raft/wire.ts'
import { type DialResult, dial, type LocalNode } from './connection.ts'
import { frameHeadBytes, frameKinds, makeFrame, writeFrameHeader } from './frames.ts'
import { type Hello, parseEndpoint, type Refusal } from './hello.ts'
import { noticeEveryMs, sendNotice } from './notice.ts'
import type { Link } from './transport.ts'

/** Limit of the bytes queued for a slow peer or network. */
const queueBytesMax = 64 * 1024 * 1024

/** Target size of a batch; no batch is encoded while this much is still unsent. */
const batchBytesTarget = 1024 * 1024

const pingMs = 1000
/** Pings without a pong after which the connection counts as dead. */
const missedPongsMax = 3
const noPongs = 'it stopped responding'

const retryMsMin = 50
const retryMsMax = 1000

export interface RaftLinkOptions {
  readonly self: LocalNode
  readonly nodeId: NodeId
  readonly address: string
  /** Never called within `send`. */
  readonly onUnreachable: () => void
  readonly onUp: (hello: Hello, link: Link) => void
  readonly onSkew: (skewMs: number) => void
  /** When the peer last responded on another connection. */
  readonly otherReceivedMs: () => number
  /** Called when the reason changes. With `isPeerAlive`, only this connection has failed. */
  readonly onProblem: (reason: string, refusal: Refusal | undefined, isPeerAlive?: boolean) => void
  /** Uniform in [0, 1). */
  readonly random: () => number
}

export class RaftLink {
  readonly #options: RaftLinkOptions
  #address: string
  #link: Link | undefined
  #isDialing = false
  #isStopped = false
  #queue: Message[] = []
  #queuedBytes = 0
  #isFlushDue = false
  #isUnreachableDue = false
  #failures = 0
  #retryTimer: Timer | undefined
  #pingTimer: Disposable | undefined
  #missedPongs = 0
  /** When the second ping without a pong was sent. A dead peer has sent nothing since. */
  #suspectedMs = 0
  #noticeSentMs = Number.NEGATIVE_INFINITY
  rttMs: number | undefined
  /** Messages that were not sent, since the start. */
  dropped = 0
  /** Why there is no connection. */
  problem: string | undefined
  /** At the last attempt, the first node of a different cluster responded at the address. */
  mayBeWiped = false

  constructor(options: RaftLinkOptions) {
    this.#options = options
    this.#address = options.address
    this.#dial()
  }

  get isConnected(): boolean {
    return this.#link !== undefined
  }

  get lastReceivedMs(): number {
    return this.#link?.lastReceivedMs ?? 0
  }

  get address(): string {
    return this.#address
  }

  setAddress(address: string): void {
    if (address === this.#address) return
    this.#address = address
    this.#failures = 0
    // An open connection leads to the right node, whatever its address; the next takes the new one.
    this.wake()
  }

  /** Reconnects now, without waiting for the backoff, because the peer is known to be up. */
  wake(): void {
    if (this.#retryTimer === undefined) return
    clearTimeout(this.#retryTimer)
    this.#retryTimer = undefined
    this.#dial()
  }

  send(message: Message): void {
    const bytes = messageBytes(message)
    if (this.#link === undefined || this.#queuedBytes + bytes > queueBytesMax) {
      this.dropped++
      if (this.#link !== undefined) this.#reportUnreachable()
      return
    }
    this.#queue.push(message)
    this.#queuedBytes += bytes
    // The followers have the longer way, so entries leave before the leader's own write begins.
    if (message.entries.length > 0) return this.#flush()
    if (this.#isFlushDue) return
    this.#isFlushDue = true
    queueMicrotask(this.#flush)
  }

  stop(): void {
    this.#isStopped = true
    clearTimeout(this.#retryTimer)
    this.#pingTimer?.[Symbol.dispose]()
    this.#link?.destroy()
  }

  #flush = (): void => {
    this.#isFlushDue = false
    const link = this.#link
    const queue = this.#queue
    let at = 0
    while (link !== undefined && at < queue.length && link.pendingBytes < batchBytesTarget) {
      const end = batchEnd(queue, at, batchBytesTarget)
      const batch = at === 0 && end === queue.length ? queue : queue.slice(at, end)
      link.write(writeFrameHeader(encodeMessages(batch, frameHeadBytes), frameKinds.messages))
      for (const message of batch) this.#queuedBytes -= messageBytes(message)
      at = end
    }
    this.#queue = at === queue.length ? [] : queue.slice(at)
  }

  #dial(): void {
    if (this.#isDialing || this.#isStopped || this.#link !== undefined) return
    this.#isDialing = true
    const { self, nodeId } = this.#options
    const options = {
      address: this.#address,
      nodeId,
      purpose: 'raft' as const,
      onReady: this.#onConnected,
    }
    void dial(self, options).then(result => {
      this.#isDialing = false
      if (!result.ok) this.#onDialFailed(result)
    })
  }

  #onDialFailed(result: DialResult & { readonly ok: false }): void {
    if (this.#isStopped) return
    if (this.problem !== result.reason) this.#options.onProblem(result.reason, result.refusal)
    this.problem = result.reason
    this.mayBeWiped = result.mayBeWiped === true
    if (this.mayBeWiped) this.#sendNotice()
    this.#reportUnreachable()
    this.#retryLater()
  }

  #sendNotice(): void {
    const endpoint = parseEndpoint(this.#address, 0)
    if (endpoint === undefined || performance.now() - this.#noticeSentMs < noticeEveryMs) return
    this.#noticeSentMs = performance.now()
    const { clusterId, address } = this.#options.self.hello()
    void sendNotice(endpoint, { clusterId, address, expectedId: this.#options.nodeId })
  }

  #retryLater(): void {
    const fullMs = backoffMs(this.#failures + 1, retryMsMin, retryMsMax)
    this.#failures = Math.min(this.#failures + 1, 10)
    const delayMs = fullMs * (0.5 + this.#options.random() / 2)
    this.#retryTimer = setTimeout(() => {
      this.#retryTimer = undefined
      this.#dial()
    }, delayMs)
  }

  #onConnected = (link: Link, hello: Hello): void => {
    if (this.#isStopped) return link.destroy()
    this.#link = link
    this.#failures = 0
    this.#missedPongs = 0
    this.problem = undefined
    this.mayBeWiped = false
    link.end = {
      frame: (kind, payload) => {
        if (kind === frameKinds.pong && payload.length === 16) return this.#pong(payload)
        link.destroy('it sent an unexpected frame')
      },
      closed: reason => this.#onClosed(reason),
      drained: this.#flush,
    }
    this.#pingTimer = every(systemClock, 'pinging a peer', pingMs, () => this.#ping(link))
    this.#ping(link)
    this.#options.onUp(hello, link)
  }

  #onClosed(reason: string | undefined): void {
    this.#link = undefined
    this.#pingTimer?.[Symbol.dispose]()
    this.dropped += this.#queue.length
    this.#queue = []
    this.#queuedBytes = 0
    if (this.#isStopped) return
    this.problem = reason ?? 'it closed the connection'
    // After a partition, TCP's backoff may stall this connection while others work again.
    const isPeerAlive = reason === noPongs && this.#options.otherReceivedMs() > this.#suspectedMs
    this.#options.onProblem(this.problem, undefined, isPeerAlive)
    this.#reportUnreachable()
    this.#retryLater()
  }

  /** Deferred to a microtask, since the caller may be in the middle of sending messages. */
  #reportUnreachable(): void {
    if (this.#isUnreachableDue) return
    this.#isUnreachableDue = true
    queueMicrotask(() => {
      this.#isUnreachableDue = false
      if (!this.#isStopped) this.#options.onUnreachable()
    })
  }

  #ping(link: Link): void {
    // Counted in pings and not in time, so that a pause of this process is not blamed on the peer.
    if (this.#missedPongs >= missedPongsMax) return link.destroy(noPongs)
    if (++this.#missedPongs === 2) this.#suspectedMs = performance.now()
    const payload = new Float64Array([performance.now()])
    link.write(makeFrame(frameKinds.ping, new Uint8Array(payload.buffer)))
  }

  #pong(payload: Uint8Array): void {
    const [sentMs = 0, wallMs = 0] = new Float64Array(new Uint8Array(payload).buffer)
    const rttMs = performance.now() - sentMs
    if (!(rttMs >= 0 && Number.isFinite(wallMs))) return
    this.#missedPongs = 0
    this.rttMs = rttMs
    this.#options.onSkew(wallMs - (this.#options.self.wallMs() - rttMs / 2))
  }
}

/** The response to a ping: the ping's payload, and this node's wall clock. */
export function pongFrame(ping: Uint8Array, wallMs: number): Uint8Array {
  const wall = new Uint8Array(new Float64Array([wallMs]).buffer)
  return makeFrame(frameKinds.pong, ping.subarray(0, 8), wall)
}
