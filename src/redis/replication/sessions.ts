/**
 * Sends this node's batches to the leader, exactly once. A batch is valid only in its stream, and
 * if it changes rows its answer is in the log. So once this node has applied the end of the stream
 * (a new epoch, or a fence) without meeting the answer, the batch had no effect and is sent again.
 */
import type { Scheduler } from '../../raft/ports.ts'
import type { Bytes } from '../../store/redis/codec.ts'
import { Reader } from '../../store/redis/codec.ts'
import type { RedisDb, RedisListener } from '../../store/redis/db.ts'
import type { OnFault, Protocol, Request } from '../types.ts'
import {
  type Answer,
  type Channel,
  encodeHello,
  encodeOperation,
  fenceId,
  mayBlock,
  type Operation,
  type Part,
  type Publication,
  partId,
  partOf,
  pauseId,
  readAnswer,
} from './messages.ts'

export interface SessionsDeps {
  readonly db: Pick<RedisDb, 'position' | 'subscribe'>
  readonly scheduler: Scheduler
  /** Opens a connection to a node, which may be this one. `back` receives its messages. */
  readonly connect: (nodeId: number, back: Channel) => Channel
  /** Returns a random positive number that no node has used for a stream. */
  readonly newStream: () => number
  /** Whether this node has a leader, and can apply its entries. */
  readonly isFollowing: () => boolean
  readonly publish: (appId: string, publication: Publication) => void
  /** Calls `run` once this node has room for more of the app's replies. */
  readonly whenRoom: (appId: string, run: () => void) => void
  readonly onFault: OnFault
}

/** `replies` is undefined if the outcome cannot be known. */
export type CallDone = (replies: Bytes[] | undefined) => void

export interface SessionState {
  readonly id: number
  readonly appId: string
  isWatching: boolean
  call: Call | undefined
}

interface Call {
  readonly session: SessionState
  readonly protocol: Protocol
  readonly replies: Bytes[]
  readonly done: CallDone
  readonly startTick: number
  requests: readonly Request[]
  /** The batch under way, and the number of its requests. */
  id: number
  count: number
  /** When the first unanswered request was first sent. */
  sentMs: number | undefined
  /** The number of streams that ended without an answer to that request. */
  losses: number
  replyBytes: number
  /** The parts of an answer so far. */
  parts: Bytes
}

const tickMs = 100
/** Counted in ticks of silence from the leader, so that a pause of this process does not count. */
const pingTicks = 5
const reconnectTicks = 30
const giveUpTicks = 100
const batchRequestsMax = 1024
const batchBytesMax = 1024 * 1024
/** An app's further batches wait for the next turn of the event loop. */
const flushBytesMax = 512 * 1024
/** A call ends early with this much, so that its connection can wait for the client to read. */
const replyBytesMax = 1024 * 1024
/** A request may itself be what ends its streams, for example by the size of its reply. */
const lossesMax = 5

const noLeaderReply =
  '-CLUSTERDOWN no leader for 10 s, so the command did not run; see fnd status\r\n'
const lostReply = `-CLUSTERDOWN the command lost its leader ${lossesMax} times and changed nothing; see fnd status\r\n`
const failedReply =
  "-ERR the command stopped the executor and changed nothing; see the leader's log\r\n"

export class Sessions {
  readonly #deps: SessionsDeps
  readonly #unsubscribe: () => void
  #stream: number
  #channel: Channel | undefined
  /** The connection was lost with batches under way. Nothing is sent until the stream has ended. */
  #isFencing = false
  /** A connection failed since the last tick. */
  #isBackingOff = false
  readonly #sent = new Map<number, Call>()
  #unsent = new Set<Call>()
  #lastId = 0
  #isFlushDue = false
  #ticks = 0
  #silentTicks = 0
  #cancelTick: (() => void) | undefined

  constructor(deps: SessionsDeps) {
    this.#deps = deps
    this.#stream = deps.newStream()
    this.#unsubscribe = deps.db.subscribe(this.#handleEntry)
  }

  get stream(): number {
    return this.#stream
  }

  open(appId: string): SessionState {
    return { id: ++this.#lastId, appId, isWatching: false, call: undefined }
  }

  execute(session: SessionState, requests: readonly Request[], protocol: Protocol, done: CallDone) {
    if (requests.length === 0) return done([])
    session.call = {
      session,
      requests,
      protocol,
      done,
      startTick: this.#ticks,
      replies: [],
      id: 0,
      count: 0,
      sentMs: undefined,
      losses: 0,
      replyBytes: 0,
      parts: '',
    }
    this.#enqueue(session.call)
    this.#cancelTick ??= this.#deps.scheduler.after(tickMs, this.#tick)
  }

  /** Ends the session's watch and wait. What it has just sent may still run. */
  leave(session: SessionState): void {
    const { call } = session
    if (call === undefined && !session.isWatching) return
    if (call !== undefined) {
      if (call.sentMs === undefined) this.#contain(() => this.#flush([call]))
      this.#finish(call, undefined)
    }
    this.#send({ type: 'leave', session: session.id })
  }

  close(): void {
    this.#unsubscribe()
    this.#cancelTick?.()
    this.#disconnect()
    for (const call of [...this.#sent.values(), ...this.#unsent]) this.#finish(call, undefined)
  }

  /** After a bug the connection to the leader is dropped, so that clients see only a pause. */
  #contain(run: () => void): void {
    try {
      run()
    } catch (cause) {
      this.#deps.onFault(cause, 'Redis replication')
      this.#handleLoss()
    }
  }

  #send(operation: Operation): void {
    if (!this.#isFencing) this.#contain(() => this.#channel?.send(encodeOperation(operation)))
  }

  #enqueue(call: Call): void {
    this.#unsent.add(call)
    this.#flushSoon()
  }

  #flushSoon(): void {
    if (this.#isFlushDue) return
    this.#isFlushDue = true
    this.#deps.scheduler.soon(() => {
      this.#isFlushDue = false
      this.#contain(() => this.#flush())
    })
  }

  /** Sends the batches of many sessions as one message. */
  #flush(calls: Iterable<Call> = this.#unsent): void {
    if (this.#isFencing || this.#unsent.size === 0) return
    const channel = this.#connect()
    if (channel === undefined) return
    const nowMs = this.#deps.scheduler.monotonicMs()
    const bytesByApp = new Map<string, number>()
    let message = ''
    for (const call of calls) {
      const { appId } = call.session
      const bytes = bytesByApp.get(appId) ?? 0
      if (bytes >= flushBytesMax) continue
      const batch = this.#startBatch(call, nowMs)
      bytesByApp.set(appId, bytes + batch.length)
      message += batch
    }
    if (this.#unsent.size > 0) this.#flushSoon()
    channel.send(message)
  }

  /** Returns the call's next batch, encoded. */
  #startBatch(call: Call, nowMs: number): Bytes {
    const { session, protocol } = call
    try {
      const requests = nextBatch(call)
      call.id = ++this.#lastId
      call.count = requests.length
      call.sentMs ??= nowMs
      this.#unsent.delete(call)
      this.#sent.set(call.id, call)
      return encodeOperation({
        type: 'batch',
        session: session.id,
        id: call.id,
        appId: session.appId,
        protocol,
        wasWatching: session.isWatching,
        waitedMs: Math.floor(nowMs - call.sentMs),
        requests,
      })
    } catch (cause) {
      this.#fail(call, cause)
      return ''
    }
  }

  #fail(call: Call, cause: unknown): void {
    this.#deps.onFault(cause, 'Redis command', call.session.appId)
    this.#finish(call, undefined)
    this.#send({ type: 'leave', session: call.session.id })
  }

  #connect(): Channel | undefined {
    const { epoch, leader } = this.#deps.db.position
    if (this.#channel !== undefined || this.#isBackingOff || epoch === 0) return this.#channel
    const channel = this.#deps.connect(leader, {
      send: message => {
        if (this.#channel === channel) this.#receive(message)
      },
      close: () => {
        if (this.#channel === channel) this.#handleLoss()
      },
    })
    this.#channel = channel
    channel.send(encodeHello({ epoch, stream: this.#stream, isFence: this.#isFencing }))
    return this.#channel
  }

  #disconnect(): void {
    const channel = this.#channel
    this.#channel = undefined
    channel?.close()
  }

  #handleLoss(): void {
    this.#disconnect()
    if (this.#sent.size === 0) this.#restart()
    else this.#isFencing = true
    this.#isBackingOff = this.#cancelTick !== undefined
  }

  /** Begins a new stream, once it is certain that the unanswered batches had no effect. */
  #restart(): void {
    this.#disconnect()
    this.#stream = this.#deps.newStream()
    this.#isFencing = false
    this.#isBackingOff = false
    for (const call of this.#sent.values()) {
      // A blocked command outlives any number of leaders.
      if (!mayBlock(call.requests[call.replies.length]) && ++call.losses >= lossesMax)
        this.#refuse(call, lostReply)
    }
    this.#unsent = new Set([...this.#sent.values(), ...this.#unsent])
    this.#sent.clear()
    if (this.#unsent.size > 0) this.#flushSoon()
  }

  readonly #handleEntry: RedisListener = entry => {
    if (entry.type === 'turn') {
      for (const [stream, answers] of entry.parcels) {
        if (stream === this.#stream) this.#receive(answers)
      }
      return
    }
    if (entry.type === 'reset') {
      // The snapshot hides the entries that may have held the answers.
      this.#abandonSent()
    } else if (entry.failed.stream === this.#stream) {
      const call = this.#sent.get(entry.failed.batch)
      if (call !== undefined) {
        const cause = new Error('the command stopped the executor')
        this.#deps.onFault(cause, 'Redis command', call.session.appId)
        this.#refuse(call, failedReply)
      }
    }
    this.#restart()
  }

  #abandonSent(): void {
    for (const call of [...this.#sent.values()]) this.#finish(call, undefined)
  }

  #receive(answers: Bytes): void {
    try {
      if (this.#silentTicks > 0 && this.#deps.isFollowing()) this.#silentTicks = 0
      for (const reader = new Reader(answers); reader.hasMore; ) {
        const answer = readAnswer(reader)
        if (answer.id === fenceId) return this.#restart()
        if (answer.id === pauseId) this.#resumeLater(answer.retry[0] ?? '')
        else if (answer.id === partId) this.#collect(partOf(answer))
        else this.#deliver(answer)
      }
    } catch (cause) {
      // The answers that were lost may have been the only record of a batch's effects.
      this.#deps.onFault(cause, 'Redis replication')
      this.#abandonSent()
      this.#restart()
    }
  }

  #resumeLater(appId: string): void {
    const stream = this.#stream
    this.#deps.whenRoom(appId, () => {
      if (stream === this.#stream) this.#send({ type: 'resume', appId })
    })
  }

  #collect({ batchId, isFirst, isLast, text }: Part): void {
    const call = this.#sent.get(batchId)
    if (call === undefined) return
    call.parts = isFirst ? text : call.parts + text
    if (isLast) this.#deliver(readAnswer(new Reader(call.parts)))
  }

  #deliver(answer: Answer): void {
    const call = this.#sent.get(answer.id)
    if (call === undefined) return
    try {
      this.#handleAnswer(call, answer)
    } catch (cause) {
      this.#fail(call, cause)
    }
  }

  #handleAnswer(call: Call, { isWatching, replies, publications, retry }: Answer): void {
    if (replies.length === 0) {
      call.requests = call.requests.with(call.replies.length, { command: retry })
      return
    }
    call.session.isWatching = isWatching
    for (const publication of publications) this.#deps.publish(call.session.appId, publication)
    for (const reply of replies) {
      call.replies.push(reply)
      call.replyBytes += reply.length
    }
    if (call.replies.length === call.requests.length || call.replyBytes >= replyBytesMax) {
      return this.#finish(call, call.replies)
    }
    this.#sent.delete(call.id)
    // The next batch is not much longer than what the leader took, or long pipelines of blocking
    // commands would be sent over and over.
    call.count = replies.length
    call.sentMs = undefined
    call.losses = 0
    this.#enqueue(call)
  }

  /** Answers the remaining requests, which are known not to have run, with an error. */
  #refuse(call: Call, reply: Bytes): void {
    while (call.replies.length < call.requests.length) call.replies.push(reply)
    this.#finish(call, call.replies)
  }

  #finish(call: Call, replies: Bytes[] | undefined): void {
    if (!this.#sent.delete(call.id)) this.#unsent.delete(call)
    call.session.call = undefined
    call.done(replies)
  }

  /** Runs while calls are pending. */
  readonly #tick = (): void => {
    this.#isBackingOff = false
    if (this.#sent.size === 0 && this.#unsent.size === 0) {
      this.#cancelTick = undefined
      this.#silentTicks = 0
      return
    }
    this.#cancelTick = this.#deps.scheduler.after(tickMs, this.#tick)
    this.#contain(() => this.#checkLeader())
  }

  #checkLeader(): void {
    this.#ticks += 1
    const silentTicks = ++this.#silentTicks
    if (silentTicks >= giveUpTicks) this.#giveUp()
    if (silentTicks % reconnectTicks === 0) this.#handleLoss()
    else if (silentTicks % pingTicks === 0) this.#channel?.send('')
    if (this.#isFencing) this.#connect()
    else this.#flush()
  }

  #giveUp(): void {
    const isOverdue = (call: Call) => this.#ticks - call.startTick >= giveUpTicks
    for (const call of [...this.#unsent].filter(isOverdue)) this.#refuse(call, noLeaderReply)
    for (const { session } of [...this.#sent.values()].filter(isOverdue)) this.leave(session)
  }
}

function nextBatch({ requests, replies, count }: Call): readonly Request[] {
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
