/**
 * The queue's state machine: applies a command to the rows and returns a result. Pure and
 * deterministic, like state/apply.ts.
 */

import type { Limits } from '../../config/queue.ts'
import type {
  AttemptEnd,
  ChangeResult,
  EnqueuedCall,
  EnqueueResult,
  NewCall,
  QueueChanges,
  QueueCommand,
  QueueLimit,
  QueueResult,
} from './commands.ts'
import {
  type Attempt,
  type CallRow,
  calls,
  fns,
  isFinished,
  type QueueRows,
  requests,
} from './rows.ts'
import { growth, isVisitors, Shares } from './shares.ts'
import { callBytes, QueueTransaction } from './transaction.ts'

/** TTL of an idempotency key, measured by the time that leaders stamp into commands. */
const idempotencyMs = 24 * 3_600_000
/** Attempts recorded per call; older ones are only counted. */
const attemptsMax = 25
const errorLengthMax = 500
/** Expired rows that one `sweep` removes. */
const sweptMax = 1000
/** A call that fails only here was given the retention of a result. It gets that of a failure. */
const unforwardedKeepMs = 14 * 24 * 3_600_000
const unforwardedError = "Not forwarded: the app's share of FND_QUEUE_MAX_BYTES is full."

export interface QueueApplyResult {
  readonly result: QueueResult
  readonly changes: QueueChanges
}

export function applyToQueue(rows: QueueRows, command: QueueCommand): QueueApplyResult {
  const tx = new QueueTransaction(rows, command.atMs)
  tx.sweep(command.type === 'sweep' ? sweptMax : undefined)
  const result = runCommand(tx, command)
  tx.saveTotals()
  return { result, changes: tx.changes }
}

function runCommand(tx: QueueTransaction, command: QueueCommand): QueueResult {
  switch (command.type) {
    case 'keep':
      return enqueue(tx, command.calls, command.limits)
    case 'end':
      tx.evict(0, command.limits)
      return command.ends.map(end => endAttempt(tx, end, command.limits))
    case 'cancel':
      return command.ids.map(id => cancel(tx, id, command))
    case 'redrive':
      return command.ids.map(id => redrive(tx, id, command.limits))
    case 'move':
      return command.ids.map(id => redrive(tx, id, command.limits, command.fnId))
    case 'drop':
      return command.ids.map(id => drop(tx, id))
    case 'sweep':
      return []
  }
}

// Enqueueing.

function enqueue(tx: QueueTransaction, given: readonly NewCall[], limits: Limits): EnqueueResult {
  const plan = planFor(tx, given, limits)
  if (!plan.ok) return plan
  let bytes = 0
  for (const [at, { request }] of given.entries())
    if (plan.calls[at]?.isNew) bytes += bytesOf(request)
  tx.evict(bytes, limits)
  for (const [at, kept] of plan.calls.entries()) {
    const call = given[at]
    if (kept.isNew && call !== undefined) enqueueOne(tx, call)
  }
  return plan
}

/** The result that enqueueing these calls would have. Changes nothing. */
export function preview(
  rows: Pick<QueueRows, 'get'>,
  call: NewCall,
  limits: Limits,
  atMs: number,
): EnqueueResult {
  return planFor(new QueueTransaction(rows as QueueRows, atMs), [call], limits)
}

/** Checks the calls of a command in order, without storing any. */
function planFor(tx: QueueTransaction, given: readonly NewCall[], limits: Limits): EnqueueResult {
  const plan = new EnqueuePlan(tx, limits)
  const kept: EnqueuedCall[] = []
  for (const [at, call] of given.entries()) {
    const found = plan.add(call)
    if (typeof found === 'string') return { ok: false, call: at, reason: found }
    kept.push(found)
  }
  return { ok: true, calls: kept }
}

/** Calls of one command count against the limits together. */
class EnqueuePlan {
  readonly #tx: QueueTransaction
  readonly #limits: Limits
  readonly #ids = new Set<string>()
  readonly #keys = new Map<string, { readonly id: string; readonly request: string }>()
  readonly #waiting = new Map<string, number>()
  /** Never saved, because the plan may be refused. */
  readonly #shares: Shares
  #bytes = 0

  constructor(tx: QueueTransaction, limits: Limits) {
    this.#shares = new Shares(tx.rows)
    this.#tx = tx
    this.#limits = limits
  }

  add(call: NewCall): EnqueuedCall | QueueLimit | 'key-reused' {
    const { id, fnId, idempotency, request, share } = call
    const { rows } = this.#tx
    if (idempotency !== undefined) {
      const { key } = idempotency
      const earlier = this.#keys.get(key) ?? this.#tx.idempotencyOf(key)
      const isReused = earlier !== undefined && earlier.request !== idempotency.request
      if (isReused) return 'key-reused'
      if (earlier !== undefined) return { id: earlier.id, isNew: false }
    }
    // A repeated proposal, whose first outcome was unknown to its sender.
    if (this.#ids.has(id) || rows.get(calls, id) !== undefined) return { id, isNew: false }
    const waiting = (this.#waiting.get(fnId) ?? rows.get(fns, fnId)?.waiting ?? 0) + 1
    const ignored = isVisitors(share) ? 0 : this.#shares.visitorCallsOf(fnId)
    if (waiting - ignored > call.waitingMax) return 'function-full'
    const limit = this.#limitFor(call)
    if (limit !== undefined) return limit
    if (idempotency !== undefined) {
      this.#keys.set(idempotency.key, { id, request: idempotency.request })
      this.#shares.countKey(share, 1)
    }
    if (share !== undefined) this.#shares.countWaiting(share, fnId, 1, callBytes + bytesOf(request))
    this.#bytes += bytesOf(request)
    this.#ids.add(id)
    this.#waiting.set(fnId, waiting)
    return { id, isNew: true }
  }

  #limitFor({ request, idempotency, share }: NewCall): QueueLimit | undefined {
    const { totals, heldBytes } = this.#tx
    const limits = this.#limits
    const waiting = totals.waiting + this.#ids.size
    const keys = totals.idempotencyKeys + this.#keys.size
    const hasKey = idempotency !== undefined
    if (waiting >= limits.waitingMax) return 'queue-full'
    if (heldBytes + this.#bytes + bytesOf(request) > limits.bytesMax) return 'bytes-full'
    if (hasKey && keys >= limits.idempotencyMax) return 'idempotency-full'
    if (share === undefined) return undefined
    const all = { waiting, keys, bytes: heldBytes + this.#bytes + callBytes * this.#ids.size }
    return this.#shares.limitFor(
      share,
      { bytes: callBytes + bytesOf(request), hasKey },
      all,
      limits,
    )
  }
}

function enqueueOne(tx: QueueTransaction, call: NewCall): void {
  const { id, fnId, dueMs, orderKey, idempotency, request, share } = call
  const keptMs = tx.totals.nowMs
  const bytes = tx.storeRequest(id, fnId, request)
  const row = tx.enqueue(id, {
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
    share,
  })
  tx.rows.put(calls, id, row)
  if (idempotency === undefined) return
  tx.storeIdempotencyKey(
    idempotency.key,
    { id, request: idempotency.request, share },
    idempotencyMs,
  )
}

function bytesOf({ head, body, file }: NewCall['request']): number {
  return head.length + body.length + (file?.bytes ?? 0)
}

// Results of attempts.

function endAttempt(tx: QueueTransaction, end: AttemptEnd, limits: Limits): ChangeResult {
  const row = tx.rows.get(calls, end.id)
  if (row === undefined) return 'unknown'
  if (isFinished(row)) return 'ended'
  if (row.state === 'held' || row.attempt !== end.attempt) return 'stale'
  const { startedMs, endedMs, nodeId, status, exception } = end
  const error = end.error.slice(0, errorLengthMax)
  const attempt: Attempt = { startedMs, endedMs, nodeId, status, error, exception }
  const attempts = [...row.attempts, attempt].slice(-attemptsMax)
  if (end.outcome === 'retry' || end.outcome === 'lost') {
    tx.withdraw(row)
    const attemptsBefore = row.attemptsBefore + (end.outcome === 'lost' ? 1 : 0)
    const next = { ...row, attempts, attemptsBefore, attempt: row.attempt + 1, dueMs: end.dueMs }
    tx.rows.put(calls, end.id, tx.offer(end.id, next))
    return 'ok'
  }
  finishCall(tx, { ...row, attempts }, end, limits)
  return 'ok'
}

function finishCall(tx: QueueTransaction, row: CallRow, end: AttemptEnd, limits: Limits): void {
  const { id, answer, followUps, keepMs } = end
  const { share, attempts } = row
  const fits = (bytes: number, factor: number) =>
    share === undefined || tx.shares.fits(share, bytes, tx.heldBytes, limits, factor)
  // Failed calls are never evicted, so their responses are stored only if half the space is free.
  const fail = (failed: CallRow, forMs: number) => {
    const hasSpace =
      answer && tx.heldBytes <= limits.bytesMax / 2 && fits(bytesOf(answer), growth.failedResponse)
    tx.finish(id, failed, 'failed', forMs, hasSpace ? answer : undefined)
  }
  // Small requests with large responses could otherwise fill the queue through their follow-ups.
  const followUpBytes = followUps.reduce((sum, call) => sum + callBytes + bytesOf(call.request), 0)
  if (followUpBytes > 0 && !fits(followUpBytes, growth.followUp)) {
    const last = attempts.at(-1) as Attempt
    const error = `${unforwardedError} ${last.error}`.trim()
    const noted = { ...row, attempts: attempts.with(-1, { ...last, error }) }
    return fail(noted, end.outcome === 'failed' ? keepMs : unforwardedKeepMs)
  }
  if (end.outcome === 'failed') fail(row, keepMs)
  else tx.finish(id, row, 'done', keepMs, answer)
  for (const call of followUps) {
    if (tx.rows.get(calls, call.id) === undefined) enqueueOne(tx, { ...call, share })
  }
}

function cancel(
  tx: QueueTransaction,
  id: string,
  { atMs, keepMs, runs = [] }: Extract<QueueCommand, { type: 'cancel' }>,
): ChangeResult {
  const row = tx.rows.get(calls, id)
  if (row === undefined) return 'unknown'
  if (isFinished(row)) return 'ended'
  // An attempt that has ended in the meantime has its own record.
  const ended = runs
    .filter(run => run.id === id && run.attempt === row.attempt)
    .map(
      ({ startedMs, nodeId }): Attempt => ({
        startedMs,
        endedMs: Math.max(startedMs, atMs),
        nodeId,
        status: 0,
        error: 'The call was cancelled',
      }),
    )
  const attempts = [...row.attempts, ...ended].slice(-attemptsMax)
  tx.finish(id, { ...row, attempts }, 'cancelled', keepMs)
  return 'ok'
}

// Operations on finished calls.

function redrive(tx: QueueTransaction, id: string, limits: Limits, toFnId?: string): ChangeResult {
  const row = tx.rows.get(calls, id)
  if (row === undefined) return 'unknown'
  if (!isFinished(row)) return 'waiting'
  if (tx.totals.waiting >= limits.waitingMax) return 'queue-full'
  const limit = shareLimitOfRedrive(tx, id, row, limits)
  if (limit !== undefined) return limit
  const { attempt } = row
  const revived = tx.revive(id, row)
  const placed =
    toFnId === undefined ? { ...revived, dueMs: tx.totals.nowMs } : tx.reassign(revived, toFnId)
  const next = { ...placed, attempt: attempt + 1, attemptsBefore: attempt }
  tx.rows.put(calls, id, tx.enqueue(id, next))
  return 'ok'
}

/** Anybody who has a call's URL can redrive it, which must not be a way around its share. */
function shareLimitOfRedrive(
  tx: QueueTransaction,
  id: string,
  { share, state }: CallRow,
  limits: Limits,
): QueueLimit | undefined {
  if (share === undefined) return undefined
  const all = { waiting: tx.totals.waiting, bytes: tx.heldBytes, keys: 0 }
  // The bytes of a failed call count already, and running it again is the way to free them.
  const request = state === 'failed' ? undefined : tx.rows.get(requests, id)
  const bytes = request === undefined ? 0 : callBytes + bytesOf(request)
  return tx.shares.limitFor(share, { bytes, hasKey: false }, all, limits)
}

function drop(tx: QueueTransaction, id: string): ChangeResult {
  const row = tx.rows.get(calls, id)
  if (row === undefined) return 'unknown'
  if (!isFinished(row)) return 'waiting'
  tx.remove(id, row)
  return 'ok'
}
