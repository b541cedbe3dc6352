/**
 * Sends this node's batches to the leader, exactly once. A batch is valid only in its stream, and
 * if it changes rows its answer is in the log. So once this node has applied the end of the stream
 * (a new epoch, or a fence) without meeting the answer, the batch had no effect and is sent again.
 * A session may have several batches under way (chains.ts), and small reads stay on this node.
 */
import type { Scheduler } from '../../raft/ports.ts'
import type { Bytes } from '../../store/redis/codec.ts'
import { Reader } from '../../store/redis/codec.ts'
import type { RedisDb, RedisListener } from '../../store/redis/db.ts'
import type { CallDone, OnFault, Protocol, Request } from '../types.ts'
import { Call, type SessionState } from './calls.ts'
import type { LocalReads, OnConfirmed } from './local-reads.ts'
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
  readonly reads: LocalReads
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

const tickMs = 100
/** Counted in ticks of silence from the leader, so that a pause of this process does not count. */
const pingTicks = 5
const reconnectTicks = 30
const giveUpTicks = 100
/** A read goes to the leader after all if this node is so far behind. */
const readTicks = 5
const callsMax = 64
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
  /** The sessions that have calls, or had some since the last tick. */
  readonly #active = new Set<SessionState>()
  /** The sessions that may have a batch to send. */
  readonly #unsent = new Set<SessionState>()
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
    return { id: ++this.#lastId, appId, isWatching: false, calls: [] }
  }

  hasRoom({ calls }: SessionState): boolean {
    return calls.length < callsMax
  }

  /** See `Session.readAtOnce`. */
  readAtOnce({ appId, calls }: SessionState, requests: readonly Request[], protocol: Protocol) {
    const { reads, scheduler } = this.#deps
    if (calls.length > 0) return []
    this.#cancelTick ??= scheduler.after(tickMs, this.#tick)
    return reads.runAtOnce(appId, requests, protocol)
  }

  /** See `Session.send`. */
  execute(session: SessionState, requests: readonly Request[], protocol: Protocol, done: CallDone) {
    if (requests.length === 0) return done([])
    const { reads, scheduler } = this.#deps
    const call = new Call(session, requests, protocol, done, this.#ticks)
    call.isRead = reads.accepts(call)
    session.calls.push(call)
    this.#active.add(session)
    this.#cancelTick ??= scheduler.after(tickMs, this.#tick)
    // Only the leader can keep the order between reads and writes that are under way together.
    if (!session.calls.every(isRead)) return this.#routeToLeader(session)
    call.route = 'waiting'
    this.#advance(session)
  }

  /** Ends the session's watch and wait. What it has just sent may still run. */
  leave(session: SessionState): void {
    const [call] = session.calls
    if (call === undefined && !session.isWatching) return
    if (call?.sentMs === undefined) this.#contain(() => this.#flush([session]))
    this.#finishAll(session, undefined)
    this.#send({ type: 'leave', session: session.id })
  }

  close(): void {
    this.#unsubscribe()
    this.#cancelTick?.()
    this.#disconnect()
    for (const session of this.#active) this.#finishAll(session, undefined)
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

  #routeToLeader(session: SessionState): void {
    for (const call of session.calls) call.route = 'leader'
    this.#advance(session)
  }

  /** Ends the calls that are answered, and starts those that no longer have to wait. */
  #advance(session: SessionState): void {
    const { calls } = session
    while (calls[0]?.isAnswered) this.#finish(calls[0], calls[0].replies)
    if (calls[0]?.route === 'leader') {
      if (calls.at(-1)?.id !== 0) return
      this.#unsent.add(session)
      return this.#flushSoon()
    }
    // A read index from before the leader's last answer could be older than what that showed.
    for (const call of calls) {
      if (call.route !== 'waiting') continue
      call.route = 'reading'
      this.#deps.reads.confirm(call, this.#handleConfirmed)
    }
  }

  /** A read index also serves the session's earlier calls, whose own may have been lost. */
  readonly #handleConfirmed: OnConfirmed = (confirmed, leaderMs) => {
    const { session } = confirmed
    while (confirmed.route === 'reading' && session.calls.includes(confirmed)) {
      const call = session.calls[0] as Call
      if (leaderMs !== undefined) {
        call.addReplies(this.#deps.reads.run(session.appId, call.requests, call.protocol, leaderMs))
      }
      if (!call.isAnswered) return this.#routeToLeader(session)
      this.#finish(call, call.replies)
    }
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
  #flush(sessions: Iterable<SessionState> = this.#unsent): void {
    const { reads, scheduler } = this.#deps
    if (this.#isFencing || (this.#unsent.size === 0 && !reads.hasCounts)) return
    const channel = this.#connect()
    if (channel === undefined) return
    const nowMs = scheduler.monotonicMs()
    const bytesByApp = new Map<string, number>()
    let message = reads.takeCounts()
    for (const session of sessions) {
      const bytes = bytesByApp.get(session.appId) ?? 0
      if (bytes >= flushBytesMax) continue
      this.#unsent.delete(session)
      const batches = this.#startBatches(session, nowMs)
      bytesByApp.set(session.appId, bytes + batches.length)
      message += batches
    }
    if (this.#unsent.size > 0) this.#flushSoon()
    if (message !== '') channel.send(message)
  }

  /** Returns the batches that the session can send now, encoded. */
  #startBatches(session: SessionState, nowMs: number): Bytes {
    let batches = ''
    let previous = 0
    try {
      for (const call of session.calls) {
        if (call.route !== 'leader' || call.isAnswered) break
        if (call.id === 0) {
          const batch = call.startBatch(++this.#lastId, previous, nowMs)
          this.#sent.set(call.id, call)
          batches += encodeOperation(batch)
        }
        if (!call.isAllSent) break
        previous = call.id
      }
      return batches
    } catch (cause) {
      this.#fail(session, cause)
      return ''
    }
  }

  #fail(session: SessionState, cause: unknown): void {
    this.#deps.onFault(cause, 'Redis command', session.appId)
    this.#finishAll(session, undefined)
    this.#send({ type: 'leave', session: session.id })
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
    for (const session of new Set(this.#sent.values().map(call => call.session))) {
      const first = session.calls[0] as Call
      // A blocked command outlives any number of leaders.
      if (!mayBlock(first.requests[first.replies.length]) && ++first.losses >= lossesMax)
        first.refuse(lostReply)
      for (const call of session.calls) this.#withdraw(call)
      this.#advance(session)
    }
    if (this.#unsent.size > 0) this.#flushSoon()
  }

  readonly #handleEntry: RedisListener = entry => {
    if (entry.type === 'pass') {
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
        call.refuse(failedReply)
      }
    }
    this.#restart()
  }

  #abandonSent(): void {
    for (const { session } of this.#sent.values()) this.#finishAll(session, undefined)
  }

  #receive(answers: Bytes): void {
    try {
      if (this.#silentTicks > 0 && this.#deps.isFollowing()) this.#silentTicks = 0
      for (const reader = new Reader(answers); reader.hasMore;) {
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

  /** Answers in the log and on the connection can pass each other, and some come both ways. */
  #deliver(answer: Answer): void {
    const call = this.#sent.get(answer.id)
    if (call === undefined) return
    if (answer.retry.length > 0) {
      const at = call.replies.length
      const database = call.requests[at]?.database
      call.requests = call.requests.with(at, { command: answer.retry, database })
      return
    }
    call.answers.push(answer)
    const { session } = call
    const { calls } = session
    try {
      for (let next = calls[0]?.nextAnswer; next !== undefined; next = calls[0]?.nextAnswer) {
        this.#handleAnswer(calls[0] as Call, next)
      }
      this.#advance(session)
    } catch (cause) {
      this.#fail(session, cause)
    }
  }

  #handleAnswer(call: Call, { isWatching, isContinued, replies, publications }: Answer): void {
    const { session } = call
    if (replies.length > 0) session.isWatching = isWatching
    for (const publication of publications) this.#deps.publish(session.appId, publication)
    call.addReplies(replies)
    if (call.isAnswered) return this.#finish(call, call.replies)
    call.offset += replies.length
    call.losses = 0
    if (isContinued) return
    const taken = call.offset
    // The leader skips the batches behind one that has not run to its end.
    for (const each of session.calls) {
      this.#withdraw(each)
      each.sentMs = undefined
    }
    // The next batch is not much longer than what the leader took, or long pipelines of blocking
    // commands would be sent over and over.
    call.count = taken
    if (call.replyBytes < replyBytesMax) return
    this.#finish(call, call.replies)
    this.#finishAll(session, [])
  }

  /** Stops waiting for the call's batch. */
  #withdraw(call: Call): void {
    if (call.id !== 0) this.#sent.delete(call.id)
    call.id = 0
    call.offset = 0
    call.answers.length = 0
  }

  /** Ends the first call of a session. */
  #finish(call: Call, replies: Bytes[] | undefined): void {
    this.#withdraw(call)
    call.session.calls.shift()
    call.done(replies)
  }

  #finishAll({ calls }: SessionState, replies: [] | undefined): void {
    while (calls[0] !== undefined) this.#finish(calls[0], replies)
  }

  /** Runs while calls are pending. */
  readonly #tick = (): void => {
    this.#isBackingOff = false
    for (const session of this.#active) {
      const [first] = session.calls
      if (first === undefined) {
        this.#active.delete(session)
        this.#unsent.delete(session)
      } else if (first.route === 'reading' && this.#ticks - first.startTick >= readTicks) {
        this.#deps.reads.suspend()
        this.#routeToLeader(session)
      }
    }
    if (this.#sent.size === 0 && this.#unsent.size === 0) this.#silentTicks = 0
    const isIdle = this.#active.size === 0
    this.#cancelTick = isIdle ? undefined : this.#deps.scheduler.after(tickMs, this.#tick)
    // The last flush carries the counts of the last reads.
    this.#contain(() => (isIdle ? this.#flush() : this.#checkLeader()))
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
    for (const session of this.#active) {
      const overdue = session.calls.filter(call => this.#ticks - call.startTick >= giveUpTicks)
      if (overdue.some(call => call.id !== 0)) this.leave(session)
      else for (const call of overdue) call.refuse(noLeaderReply)
      this.#advance(session)
    }
  }
}

function isRead(call: Call): boolean {
  return call.isRead
}
