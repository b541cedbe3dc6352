/** The calls of one client connection, which are answered in the order in which they were made. */
import type { Bytes } from '../../store/redis/codec.ts'
import type { CallDone, Protocol, Request } from '../types.ts'
import type { Answer, Batch } from './messages.ts'

const batchRequestsMax = 1024
const batchBytesMax = 1024 * 1024

export interface SessionState {
  readonly id: number
  readonly appId: string
  isWatching: boolean
  /** Oldest first. Those that were sent come first, and those that this node answers last. */
  readonly calls: Call[]
}

export class Call {
  readonly session: SessionState
  readonly protocol: Protocol
  readonly done: CallDone
  readonly startTick: number
  readonly replies: Bytes[] = []
  requests: readonly Request[]
  /** The call has only small reads. */
  isRead = false
  /** Unless the leader answers it, it waits for earlier calls, and then for a read index. */
  route: 'leader' | 'waiting' | 'reading' = 'leader'
  /** The batch under way or 0, the number of its requests, and how many of them are answered. */
  id = 0
  count = 0
  offset = 0
  /** When the first unanswered request was first sent. */
  sentMs: number | undefined
  /** The number of streams that ended without an answer to that request. */
  losses = 0
  replyBytes = 0
  /** The parts of an answer so far. */
  parts: Bytes = ''
  /** The answers to the batch so far. They may pass each other, and those of earlier calls. */
  readonly answers: Answer[] = []

  constructor(
    session: SessionState,
    requests: readonly Request[],
    protocol: Protocol,
    done: CallDone,
    startTick: number,
  ) {
    this.session = session
    this.requests = requests
    this.protocol = protocol
    this.done = done
    this.startTick = startTick
  }

  get isAnswered(): boolean {
    return this.replies.length === this.requests.length
  }

  /** Whether the batch under way has all its remaining requests, so that another may follow. */
  get isAllSent(): boolean {
    return this.id !== 0 && this.replies.length + this.count - this.offset === this.requests.length
  }

  get nextAnswer(): Answer | undefined {
    // The next one is usually the newest.
    return this.answers.findLast(({ offset = 0 }) => offset === this.offset)
  }

  addReplies(replies: readonly Bytes[]): void {
    for (const reply of replies) {
      this.replies.push(reply)
      this.replyBytes += reply.length
    }
  }

  /** Answers the remaining requests, which are known not to have run, with an error. */
  refuse(reply: Bytes): void {
    while (!this.isAnswered) this.replies.push(reply)
  }

  /** `previous` is that of the batch's link, or undefined if it must have none. */
  startBatch(id: number, previous: number | undefined, nowMs: number): Batch {
    const { session, protocol } = this
    const requests = this.#nextRequests()
    const first = session.calls[0] ?? this
    this.id = id
    this.count = requests.length
    this.sentMs ??= nowMs
    return {
      type: 'batch',
      link: previous === undefined ? undefined : { previous, oldest: first.id },
      session: session.id,
      id,
      appId: session.appId,
      protocol,
      // Behind another batch, only the leader knows whether the watch has ended.
      wasWatching: session.isWatching && first === this,
      waitedMs: Math.floor(nowMs - this.sentMs),
      requests,
    }
  }

  #nextRequests(): readonly Request[] {
    const { requests, replies, count } = this
    if (requests.length === 1) return requests
    const start = replies.length
    const countMax = count === 0 ? batchRequestsMax : Math.min(2 * count, batchRequestsMax)
    const batch: Request[] = []
    let bytes = 0
    for (const request of requests.slice(start, start + countMax)) {
      batch.push(request)
      for (const args of 'command' in request ? [request.command] : request.transaction) {
        for (const argument of args) bytes += argument.length
      }
      if (bytes >= batchBytesMax) break
    }
    return batch
  }
}
