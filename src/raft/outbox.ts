import { contained } from '../base/faults.ts'
import type { Message, NodeId } from './core/types.ts'
import type { MemberOptions } from './member-options.ts'
import type { Network } from './ports.ts'

interface HeldMessage {
  readonly message: Message
  readonly untilMs: number
}

/**
 * A commit of this many entries is announced at once. Followers then apply them while the leader
 * collects the next batch, and not while it waits for their acknowledgement of that batch.
 */
const largeCommit = 8

/**
 * After so many held messages in a row were replaced by an append, the next is held longer. A timer
 * that is always about to fire makes each wait of the event loop dearer, and wakes it for nothing.
 */
const steadyWrites = { replacedMin: 64, holdFactor: 5 }

const none: readonly Message[] = []

interface OutboxDeps extends Pick<MemberOptions, 'scheduler' | 'observer'> {
  readonly network: Network
}

/**
 * Outgoing messages. An empty append only carries the commit index, as the next real append will.
 * So it is held briefly and dropped if that one follows, which with few clients saves half of all
 * messages. Any other message to the same member flushes it first. Losing it is safe, since Raft
 * retransmits.
 */
export class Outbox {
  readonly #deps: OutboxDeps
  readonly #holdMs: number
  readonly #held = new Map<NodeId, HeldMessage>()
  /** The commit index of the last append to each member. */
  readonly #commits = new Map<NodeId, number>()
  /** A message that meets a bug in the transport is lost, as on any network. */
  readonly #send = contained({ operation: 'sending to peers' }, (due: readonly Message[]) =>
    this.#deps.network.send(due),
  )
  #replacedInARow = 0
  #cancel: (() => void) | undefined
  /** When heartbeats were last sent, 0 for never. */
  #lastHeartbeatMs = 0

  constructor(deps: OutboxDeps, holdMs: number) {
    this.#deps = deps
    this.#holdMs = holdMs
  }

  get network(): Network {
    return this.#deps.network
  }

  /** Returns the snapshot messages, which the caller sends separately. */
  send(messages: readonly Message[]): readonly Message[] {
    const due: Message[] = []
    let snapshots = none
    let hasHeartbeat = false
    for (const message of messages) {
      const { type, to } = message
      const held = this.#held.get(to)
      if (held !== undefined) {
        this.#held.delete(to)
        if (!supersedes(message, held.message)) due.push(held.message)
        else if (message.entries.length > 0) this.#replacedInARow += 1
      }
      if (type === 'MsgHeartbeat') hasHeartbeat = true
      if (type === 'MsgSnap') snapshots = [...snapshots, message]
      else if (type === 'MsgApp' && this.#mayWait(message)) this.#hold(message, held)
      else due.push(message)
      if (type === 'MsgApp') this.#commits.set(to, message.commit)
    }
    if (hasHeartbeat) this.#recordHeartbeat()
    if (due.length > 0) this.#send(due)
    return snapshots
  }

  #mayWait({ to, entries, commit }: Message): boolean {
    return entries.length === 0 && commit - (this.#commits.get(to) ?? commit) < largeCommit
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
      this.#replacedInARow = 0
      due.push(message)
    }
    if (due.length > 0) this.#send(due)
  }

  /** Restarts the measurement of heartbeat gaps, for a new term. */
  resetHeartbeatGap(): void {
    this.#lastHeartbeatMs = 0
  }

  /** Stops the timer for held messages. */
  close(): void {
    this.#cancel?.()
    this.#held.clear()
  }

  #recordHeartbeat(): void {
    const { observer, scheduler } = this.#deps
    const nowMs = scheduler.monotonicMs()
    if (this.#lastHeartbeatMs > 0) observer.heartbeatGap(nowMs - this.#lastHeartbeatMs)
    this.#lastHeartbeatMs = nowMs
  }

  /** Holds a message. If it replaces `before`, it inherits that one's deadline. */
  #hold(message: Message, before: HeldMessage | undefined): void {
    const isSteady = this.#replacedInARow >= steadyWrites.replacedMin
    const holdMs = this.#holdMs * (isSteady ? steadyWrites.holdFactor : 1)
    const untilMs = before?.untilMs ?? this.#deps.scheduler.monotonicMs() + holdMs
    this.#held.set(message.to, { message, untilMs })
    this.#cancel ??= this.#releaseAfter(holdMs)
  }

  /** One timer serves all held messages, so some may not be due when it fires. */
  #releaseAfter(delayMs: number): () => void {
    return this.#deps.scheduler.after(delayMs, () => {
      this.#cancel = undefined
      const nowMs = this.#deps.scheduler.monotonicMs()
      this.#releaseUntil(nowMs)
      if (this.#held.size === 0) return
      const nextMs = Math.min(...[...this.#held.values()].map(({ untilMs }) => untilMs))
      this.#cancel = this.#releaseAfter(nextMs - nowMs)
    })
  }
}

/** Whether `message` makes `held` redundant. */
function supersedes(message: Message, held: Message): boolean {
  return message.type === 'MsgApp' && message.term === held.term && message.commit >= held.commit
}
