import type { MemberOptions } from './member-options.ts'
import type { Message, NodeId } from './types.ts'

interface Held {
  readonly message: Message
  readonly untilMs: number
}

const none: readonly Message[] = []

type OutboxParts = Pick<MemberOptions, 'network' | 'scheduler' | 'observer'>

/**
 * Outgoing messages. An empty append only carries the commit index, as the next real append will.
 * So it is held briefly and dropped if that one follows, which with few clients saves half of all
 * messages. Any other message to the same member flushes it first. Losing it is safe, since Raft
 * retransmits.
 */
export class Outbox {
  readonly #parts: OutboxParts
  readonly #holdMs: number
  readonly #held = new Map<NodeId, Held>()
  #cancel: (() => void) | undefined
  /** When heartbeats were last sent, 0 for never. */
  #beatMs = 0

  constructor(parts: OutboxParts, holdMs: number) {
    this.#parts = parts
    this.#holdMs = holdMs
  }

  /** Returns the snapshot messages, which the caller sends separately. */
  send(messages: readonly Message[]): readonly Message[] {
    const due: Message[] = []
    let snapshots = none
    let isBeat = false
    for (const message of messages) {
      const { type, to, entries } = message
      const held = this.#held.get(to)
      if (held !== undefined) {
        this.#held.delete(to)
        if (!says(message, held.message)) due.push(held.message)
      }
      if (type === 'MsgHeartbeat') isBeat = true
      if (type === 'MsgSnap') snapshots = [...snapshots, message]
      else if (type === 'MsgApp' && entries.length === 0) this.#hold(message, held)
      else due.push(message)
    }
    if (isBeat) this.#beat()
    if (due.length > 0) this.#parts.network.send(due)
    return snapshots
  }

  /** Sends all held messages now. */
  release(): void {
    this.#releaseUntil(Number.POSITIVE_INFINITY)
  }

  #releaseUntil(nowMs: number): void {
    const due: Message[] = []
    for (const [to, { message, untilMs }] of this.#held) {
      if (untilMs > nowMs) continue
      this.#held.delete(to)
      due.push(message)
    }
    if (due.length > 0) this.#parts.network.send(due)
  }

  /** Restarts the measurement of heartbeat gaps, for a new term. */
  endBeats(): void {
    this.#beatMs = 0
  }

  /** Stops the timer for held messages. */
  close(): void {
    this.#cancel?.()
    this.#held.clear()
  }

  #beat(): void {
    const { observer, scheduler } = this.#parts
    const nowMs = scheduler.monotonicMs()
    if (this.#beatMs > 0) observer.heartbeatGap(nowMs - this.#beatMs)
    this.#beatMs = nowMs
  }

  /** Holds a message. If it replaces `before`, it inherits that one's deadline. */
  #hold(message: Message, before: Held | undefined): void {
    const untilMs = before?.untilMs ?? this.#parts.scheduler.monotonicMs() + this.#holdMs
    this.#held.set(message.to, { message, untilMs })
    this.#cancel ??= this.#releaseAfter(this.#holdMs)
  }

  /** One timer serves all held messages, so some may not be due when it fires. */
  #releaseAfter(delayMs: number): () => void {
    return this.#parts.scheduler.after(delayMs, () => {
      this.#cancel = undefined
      const nowMs = this.#parts.scheduler.monotonicMs()
      this.#releaseUntil(nowMs)
      if (this.#held.size === 0) return
      const nextMs = Math.min(...[...this.#held.values()].map(({ untilMs }) => untilMs))
      this.#cancel = this.#releaseAfter(nextMs - nowMs)
    })
  }
}

/** Whether `message` makes `held` redundant. */
function says(message: Message, held: Message): boolean {
  return message.type === 'MsgApp' && message.term === held.term && message.commit >= held.commit
}
