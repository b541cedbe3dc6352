/** A naive model of the queue: a list that is searched linearly. */

import type { Limits } from '../../../src/config/queue.ts'
import type {
  AttemptEnd,
  ChangeResult,
  Content,
  EnqueuedCall,
  EnqueueResult,
  NewCall,
  QueueCommand,
  QueueResult,
} from '../../../src/store/queue/commands.ts'

interface NaiveCall {
  given: NewCall
  state: 'waiting' | 'held' | 'done' | 'failed' | 'cancelled'
  seq: number
  dueMs: number
  attempt: number
  untilMs: number
  answer: Content | undefined
}

const dayMs = 24 * 3_600_000
const noLimits = { waitingMax: 1e9, bytesMax: 1e9, idempotencyMax: 1e9, doneMax: 1e9 }
const callBytes = 512

export class NaiveQueue {
  nowMs = 0
  calls: NaiveCall[] = []
  keys: { key: string; id: string; request: string; untilMs: number }[] = []
  #lastSeq = 0

  get bytes(): number {
    return this.calls.reduce(
      (sum, call) => sum + bytesOf(call.given) + callBytes + sizeOf(call.answer),
      0,
    )
  }

  /** Bytes that cannot be evicted. */
  get #unevictableBytes(): number {
    const unevictable = new NaiveQueue()
    unevictable.calls = this.calls.filter(call => isOpen(call) || call.state === 'failed')
    return unevictable.bytes
  }

  /** Hashes of the files that calls need. */
  get files(): string[] {
    const all = this.calls.flatMap(({ given, answer }) => [given.request.file, answer?.file])
    return [...new Set(all.flatMap(file => file?.hash ?? []))].sort()
  }

  /** Returns ids in dispatch order. */
  due(fnId: string, nowMs: number): string[] {
    return this.calls
      .filter(call => call.state === 'waiting' && call.given.fnId === fnId && call.dueMs <= nowMs)
      .sort((a, b) => a.dueMs - b.dueMs || a.seq - b.seq)
      .map(({ given }) => given.id)
  }

  apply(command: QueueCommand): QueueResult {
    this.nowMs = Math.max(this.nowMs, command.atMs)
    this.calls = this.calls.filter(call => isOpen(call) || call.untilMs > this.nowMs)
    this.keys = this.keys.filter(({ untilMs }) => untilMs > this.nowMs)
    switch (command.type) {
      case 'keep':
        return this.#keep(command.calls, command.limits)
      case 'end':
        this.#makeRoom(0, command.limits)
        return command.ends.map(end => this.#end(end, command.limits))
      case 'cancel':
        return command.ids.map(id =>
          this.#change(id, isOpen, 'ended', call =>
            this.#finish(call, 'cancelled', command.keepMs),
          ),
        )
      case 'redrive':
        return command.ids.map(id => this.#redrive(id, command.limits))
      case 'move':
        return command.ids.map(id => this.#redrive(id, command.limits, command.fnId))
      case 'drop':
        return command.ids.map(id =>
          this.#change(
            id,
            call => !isOpen(call),
            'waiting',
            call => this.#forget(call),
          ),
        )
      case 'sweep':
        return []
    }
  }

  #keep(given: readonly NewCall[], limits: Limits): EnqueueResult {
    const before = { calls: this.calls, keys: this.keys, seq: this.#lastSeq }
    const room = limits.bytesMax - this.#unevictableBytes
    const bytesBefore = this.bytes
    this.calls = [...this.calls]
    this.keys = [...this.keys]
    const kept: EnqueuedCall[] = []
    let added = 0
    for (const [at, call] of given.entries()) {
      const found = this.#keepOne(call, limits, room - added)
      if (typeof found === 'string') {
        this.calls = before.calls
        this.keys = before.keys
        this.#lastSeq = before.seq
        return { ok: false, call: at, reason: found }
      }
      if (found.isNew) added += bytesOf(call)
      kept.push(found)
    }
    this.#makeRoom(bytesBefore + added - this.bytes, limits)
    return { ok: true, calls: kept }
  }

  #keepOne(
    call: NewCall,
    limits: Limits,
    room: number,
  ): EnqueuedCall | (EnqueueResult & { ok: false })['reason'] {
    const { id, fnId, idempotency } = call
    const earlier = this.keys.find(({ key }) => key === idempotency?.key)
    if (earlier !== undefined && earlier.request !== idempotency?.request) return 'key-reused'
    if (earlier !== undefined) return { id: earlier.id, isNew: false }
    if (this.calls.some(({ given }) => given.id === id)) return { id, isNew: false }
    const open = this.calls.filter(isOpen)
    if (open.filter(({ given }) => given.fnId === fnId).length >= call.waitingMax) {
      return 'function-full'
    }
    if (open.length >= limits.waitingMax) return 'queue-full'
    if (bytesOf(call) > room) return 'bytes-full'
    if (idempotency !== undefined) {
      if (this.keys.length >= limits.idempotencyMax) return 'idempotency-full'
      this.keys.push({ ...idempotency, id, untilMs: this.nowMs + dayMs })
    }
    const created: NaiveCall = {
      given: call,
      state: 'held',
      seq: 0,
      dueMs: call.dueMs,
      attempt: 1,
      untilMs: 0,
      answer: undefined,
    }
    this.#enter(created)
    return { id, isNew: true }
  }

  #enter(call: NaiveCall): void {
    this.#lastSeq += 1
    call.seq = this.#lastSeq
    call.state = 'held'
    this.calls = [...this.calls.filter(other => other !== call), call]
    this.#offerFirst(call.given)
  }

  /** Offers the first of the calls with this order key. */
  #offerFirst({ fnId, orderKey }: NewCall): void {
    const same = this.calls
      .filter(call => isOpen(call) && call.given.fnId === fnId && call.given.orderKey === orderKey)
      .sort((a, b) => a.seq - b.seq)
    for (const call of orderKey === '' ? same : same.slice(0, 1)) {
      if (call.state === 'held') call.dueMs = Math.max(call.dueMs, this.nowMs)
      call.state = 'waiting'
    }
  }

  #end(end: AttemptEnd, limits: Limits): ChangeResult {
    return this.#change(end.id, isOpen, 'ended', call => {
      if (call.state === 'held' || call.attempt !== end.attempt) return 'stale'
      if (end.outcome === 'retry' || end.outcome === 'lost') {
        call.attempt += 1
        call.dueMs = Math.max(end.dueMs, this.nowMs)
        return 'ok'
      }
      if (end.outcome === 'done' || this.#unevictableBytes <= limits.bytesMax / 2)
        call.answer = end.answer
      this.#finish(call, end.outcome, end.keepMs)
      for (const next of end.followUps) this.#keepOne({ ...next, waitingMax: 1e9 }, noLimits, 1e9)
      return 'ok'
    })
  }

  #finish(call: NaiveCall, state: NaiveCall['state'], keepMs: number): ChangeResult {
    call.state = state
    call.untilMs = this.nowMs + keepMs
    this.#offerFirst(call.given)
    return 'ok'
  }

  #redrive(id: string, limits: Limits, fnId?: string): ChangeResult {
    return this.#change(
      id,
      call => !isOpen(call),
      'waiting',
      call => {
        if (this.calls.filter(isOpen).length >= limits.waitingMax) return 'queue-full'
        if (fnId === undefined) call.dueMs = this.nowMs
        else call.given = { ...call.given, fnId }
        call.attempt += 1
        call.answer = undefined
        this.#enter(call)
        return 'ok'
      },
    )
  }

  #forget(call: NaiveCall): ChangeResult {
    this.calls = this.calls.filter(other => other !== call)
    return 'ok'
  }

  #change(
    id: string,
    isFit: (call: NaiveCall) => boolean,
    otherwise: ChangeResult,
    change: (call: NaiveCall) => ChangeResult,
  ): ChangeResult {
    const call = this.calls.find(({ given }) => given.id === id)
    if (call === undefined) return 'unknown'
    return isFit(call) ? change(call) : otherwise
  }

  #makeRoom(bytes: number, limits: Limits): void {
    const done = this.calls
      .filter(({ state }) => state === 'done' || state === 'cancelled')
      .sort((a, b) => a.untilMs - b.untilMs || (a.given.id < b.given.id ? -1 : 1))
    const excess = done.length - limits.doneMax
    for (const [at, call] of done.entries()) {
      if (at >= excess && this.bytes + bytes <= limits.bytesMax) return
      this.#forget(call)
    }
  }
}

function isOpen({ state }: NaiveCall): boolean {
  return state === 'waiting' || state === 'held'
}

function bytesOf({ request }: NewCall): number {
  return sizeOf(request)
}

function sizeOf(content: Content | undefined): number {
  if (content === undefined) return 0
  return content.head.length + content.body.length + (content.file?.bytes ?? 0)
}
