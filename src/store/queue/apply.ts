/**
 * The queue's state machine: rows and a command to rows and a result. Pure and deterministic, as
 * `apply` of the state (state/apply.ts).
 */

import type {
  AttemptEnd,
  ChangeResult,
  KeepResult,
  Kept,
  Limits,
  NewCall,
  QueueChanges,
  QueueCommand,
  QueueLimit,
  QueueResult,
} from './commands.ts'
import { type Attempt, calls, fns, isEnded, type QueueRows } from './rows.ts'
import { Work } from './work.ts'

/** How long an idempotency key counts, by the leaders' time. */
const idempotencyMs = 24 * 3_600_000
/** Attempts that a call remembers; older ones are only counted. */
const attemptsMax = 25
const errorLengthMax = 500
/** Expired rows that one `sweep` removes. */
const sweptMax = 1000

export interface Applied {
  readonly result: QueueResult
  readonly changes: QueueChanges
}

export function applyToQueue(rows: QueueRows, command: QueueCommand): Applied {
  const work = new Work(rows, command.atMs)
  work.sweep(command.type === 'sweep' ? sweptMax : undefined)
  const result = resultOf(work, command)
  work.done()
  return { result, changes: work.changes }
}

function resultOf(work: Work, command: QueueCommand): QueueResult {
  switch (command.type) {
    case 'keep':
      return keep(work, command.calls, command.limits)
    case 'end':
      work.makeRoom(0, command.limits)
      return command.ends.map(end => endAttempt(work, end, command.limits))
    case 'cancel':
      return command.ids.map(id => cancel(work, id, command.keepMs))
    case 'redrive':
      return command.ids.map(id => redrive(work, id, command.limits))
    case 'drop':
      return command.ids.map(id => drop(work, id))
    case 'sweep':
      return []
  }
}

// Enqueueing.

function keep(work: Work, given: readonly NewCall[], limits: Limits): KeepResult {
  const plan = planFor(work, given, limits)
  if (!plan.ok) return plan
  let bytes = 0
  for (const [at, { request }] of given.entries())
    if (plan.calls[at]?.isNew) bytes += bytesOf(request)
  work.makeRoom(bytes, limits)
  for (const [at, kept] of plan.calls.entries()) {
    const call = given[at]
    if (kept.isNew && call !== undefined) keepOne(work, call)
  }
  return plan
}

/** The result that enqueueing these calls would have. Changes nothing. */
export function preview(
  rows: Pick<QueueRows, 'get'>,
  call: NewCall,
  limits: Limits,
  atMs: number,
): KeepResult {
  return planFor(new Work(rows as QueueRows, atMs), [call], limits)
}

/** Checks the calls of a command in order, without storing any. */
function planFor(work: Work, given: readonly NewCall[], limits: Limits): KeepResult {
  const planned = new Planned(work, limits)
  const kept: Kept[] = []
  for (const [at, call] of given.entries()) {
    const found = planned.add(call)
    if (typeof found === 'string') return { ok: false, call: at, reason: found }
    kept.push(found)
  }
  return { ok: true, calls: kept }
}

/** Calls of one command count against the limits together. */
class Planned {
  readonly #work: Work
  readonly #limits: Limits
  readonly #ids = new Set<string>()
  readonly #keys = new Map<string, { readonly id: string; readonly request: string }>()
  readonly #waiting = new Map<string, number>()
  #bytes = 0

  constructor(work: Work, limits: Limits) {
    this.#work = work
    this.#limits = limits
  }

  add(call: NewCall): Kept | QueueLimit | 'key-reused' {
    const { id, fnId, idempotency, request } = call
    const { rows, totals } = this.#work
    if (idempotency !== undefined) {
      const { key } = idempotency
      const earlier = this.#keys.get(key) ?? this.#work.idempotencyOf(key)
      const isReused = earlier !== undefined && earlier.request !== idempotency.request
      if (isReused) return 'key-reused'
      if (earlier !== undefined) return { id: earlier.id, isNew: false }
    }
    // A repeated proposal, whose first outcome was unknown to its sender.
    if (this.#ids.has(id) || rows.get(calls, id) !== undefined) return { id, isNew: false }
    const waiting = (this.#waiting.get(fnId) ?? rows.get(fns, fnId)?.waiting ?? 0) + 1
    if (waiting > call.waitingMax) return 'function-full'
    if (totals.waiting + this.#ids.size >= this.#limits.waitingMax) return 'queue-full'
    this.#bytes += bytesOf(request)
    if (totals.bytes - totals.doneBytes + this.#bytes > this.#limits.bytesMax) return 'bytes-full'
    if (idempotency !== undefined) {
      const isFull = totals.idempotencyKeys + this.#keys.size >= this.#limits.idempotencyMax
      if (isFull) return 'idempotency-full'
      this.#keys.set(idempotency.key, { id, request: idempotency.request })
    }
    this.#ids.add(id)
    this.#waiting.set(fnId, waiting)
    return { id, isNew: true }
  }
}

function keepOne(work: Work, call: NewCall): void {
  const { id, fnId, dueMs, orderKey, idempotency, request } = call
  const keptMs = work.totals.nowMs
  const bytes = work.keepRequest(id, fnId, request)
  const row = work.enter(id, {
    fnId,
    state: 'held',
    seq: 0,
    keptMs,
    dueMs,
    orderKey,
    attempt: 1,
    attemptsBefore: 0,
    endedMs: 0,
    untilMs: 0,
    bytes,
    attempts: [],
  })
  work.rows.put(calls, id, row)
  if (idempotency === undefined) return
  work.keepIdempotencyKey(idempotency.key, id, idempotency.request, idempotencyMs)
}

function bytesOf({ head, body, file }: NewCall['request']): number {
  return head.length + body.length + (file?.bytes ?? 0)
}

// Ends of attempts.

function endAttempt(work: Work, end: AttemptEnd, limits: Limits): ChangeResult {
  const row = work.rows.get(calls, end.id)
  if (row === undefined) return 'unknown'
  if (isEnded(row)) return 'ended'
  if (row.state === 'held' || row.attempt !== end.attempt) return 'stale'
  const { startedMs, endedMs, nodeId, status } = end
  const error = end.error.slice(0, errorLengthMax)
  const made: Attempt = { startedMs, endedMs, nodeId, status, error }
  const attempts = [...row.attempts, made].slice(-attemptsMax)
  if (end.outcome === 'retry' || end.outcome === 'lost') {
    work.withdraw(row)
    const attemptsBefore = row.attemptsBefore + (end.outcome === 'lost' ? 1 : 0)
    const next = { ...row, attempts, attemptsBefore, attempt: row.attempt + 1, dueMs: end.dueMs }
    work.rows.put(calls, end.id, work.offer(end.id, next))
    return 'ok'
  }
  // Nothing evicts failed calls, so their responses are kept only while half of the room is free.
  const isTight = work.totals.bytes - work.totals.doneBytes > limits.bytesMax / 2
  const answer = end.outcome === 'failed' && isTight ? undefined : end.answer
  work.end(end.id, { ...row, attempts }, end.outcome, end.keepMs, answer)
  for (const call of end.followUps) {
    if (work.rows.get(calls, call.id) === undefined) keepOne(work, call)
  }
  return 'ok'
}

function cancel(work: Work, id: string, keepMs: number): ChangeResult {
  const row = work.rows.get(calls, id)
  if (row === undefined) return 'unknown'
  if (isEnded(row)) return 'ended'
  work.end(id, row, 'cancelled', keepMs)
  return 'ok'
}

// Operations on calls that have ended.

function redrive(work: Work, id: string, limits: Limits): ChangeResult {
  const row = work.rows.get(calls, id)
  if (row === undefined) return 'unknown'
  if (!isEnded(row)) return 'waiting'
  if (work.totals.waiting >= limits.waitingMax) return 'queue-full'
  const { attempt } = row
  const revived = work.revive(id, row)
  const dueMs = work.totals.nowMs
  const next = { ...revived, dueMs, attempt: attempt + 1, attemptsBefore: attempt }
  work.rows.put(calls, id, work.enter(id, next))
  return 'ok'
}

function drop(work: Work, id: string): ChangeResult {
  const row = work.rows.get(calls, id)
  if (row === undefined) return 'unknown'
  if (!isEnded(row)) return 'waiting'
  work.forget(id, row)
  return 'ok'
}
