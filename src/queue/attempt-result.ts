/** Turns an attempt's result into a log record: a retry, or the outcome and its follow-up calls. */

import { FndError } from '../base/errors.ts'
import { backoffMs } from '../base/time/backoff.ts'
import { nodeMemoryReason } from '../exec/calls/interruption.ts'
import { publicAttemptError } from '../exec/calls/public-error.ts'
import { decideRetry, type Policy } from '../model/queue/retry-policy.ts'
import { isHttpUrl } from '../model/settings/setting-types.ts'
import type { AttemptEnd, Content, NewCall } from '../store/queue/commands.ts'
import type { Attempt, AttemptResult } from './attempt.ts'
import { noBytes } from './contents.ts'
import type { Grant } from './dispatch.ts'
import { deliveryLane, encodeHead, headerPairs } from './envelope.ts'
import { isExcused, sharedFaultError } from './suspicion.ts'

export interface AttemptResultDeps {
  readonly nodeId: number
  readonly newId: () => string
  /** Resolves `name` or `app/name`, relative to function `fnId`, to a function id. */
  readonly resolve: (fnId: string, name: string) => string | undefined
}

/** Functions that name each other as destinations would otherwise run for ever. */
const hopsMax = 16
const excusedShortagesMax = 3
const afterInterruptionMsMax = 60_000

export function recordOfAttempt(
  deps: AttemptResultDeps,
  attempt: Attempt,
  result: AttemptResult,
): AttemptEnd {
  const { grant, row, policy } = attempt
  const { status, error, exception, response, sharedFault } = result
  const nowMs = Date.now()
  const retryAfterMs = retryAfterMsOf(result.retryAfter, nowMs)
  const attemptsMade = grant.attempt - row.attemptsBefore
  const { outcome, pauseMs } = decideRetry(
    policy,
    { status, retryAfterMs, isFinalFailure: result.isFinalFailure },
    attemptsMade,
    Math.random(),
  )
  const end: AttemptEnd = {
    id: grant.id,
    attempt: grant.attempt,
    outcome,
    dueMs: nowMs + pauseMs,
    keepMs: outcome === 'done' ? resultKeepMsOf(attempt) : policy.keepFailedMs,
    startedMs: attempt.startedMs || nowMs,
    endedMs: nowMs,
    nodeId: deps.nodeId,
    status,
    error,
    exception,
    answer: outcome === 'retry' ? undefined : response,
    followUps: [],
  }
  // An app may respond to SIGTERM with an error of its own.
  if (outcome !== 'done' && isInterruptionExcused(attempt)) {
    return {
      ...end,
      outcome: 'lost',
      // The call may itself be the cause, as when it fills the disk.
      dueMs: nowMs + backoffMs(grant.attempt, 100, afterInterruptionMsMax),
      error: interruptionError(attempt),
      exception: undefined,
      answer: undefined,
    }
  }
  if (sharedFault !== undefined && isExcused(sharedFault, attempt.suspicion))
    return { ...end, outcome: 'lost', dueMs: 0, error: sharedFaultError(sharedFault, error) }
  if (outcome === 'retry') return end
  const forwarded = withDestination(deps, attempt, end)
  return withFollowUp(deps, attempt, forwarded, attempt.envelope.callback, response)
}

/** A schedule's run by hand ends the warning about a failed run, and so must outlast that. */
function resultKeepMsOf({ envelope, policy }: Attempt): number {
  const { keepResultsMs, keepFailedMs } = policy
  return envelope.isManual && keepResultsMs > 0
    ? Math.max(keepResultsMs, keepFailedMs)
    : keepResultsMs
}

function interruptionError({ interruption }: Attempt): string {
  return `Interrupted, because ${interruption} (not counted)`
}

/** A call that exhausts the node's memory by itself must not take its service down for ever. */
function isInterruptionExcused(attempt: Attempt): boolean {
  if (attempt.interruption !== nodeMemoryReason) return attempt.interruption !== undefined
  const earlier = attempt.row.attempts.filter(({ error }) => error.includes(nodeMemoryReason))
  return earlier.length < excusedShortagesMax
}

function withDestination(deps: AttemptResultDeps, attempt: Attempt, end: AttemptEnd): AttemptEnd {
  const { policy, request } = attempt
  if (end.outcome === 'failed') return withFollowUp(deps, attempt, end, policy.onFailure, request)
  if (policy.onSuccess === undefined) return end
  if (end.answer === undefined) return failForwarding(end, policy, policy.onSuccess, 'no response')
  return withFollowUp(deps, attempt, end, policy.onSuccess, end.answer)
}

/** The call counts as failed, so that its owner finds it and can run it again. */
function failForwarding(end: AttemptEnd, policy: Policy, to: string, reason: string): AttemptEnd {
  const error = `Not forwarded to ${to}: ${reason}. ${end.error}`.trim()
  return { ...end, outcome: 'failed', keepMs: policy.keepFailedMs, error }
}

function retryAfterMsOf(text: string | undefined, nowMs: number): number | undefined {
  if (text === undefined) return undefined
  const waitMs = /^\d+$/.test(text) ? Number(text) * 1000 : Date.parse(text) - nowMs
  return Number.isNaN(waitMs) ? undefined : waitMs
}

function withFollowUp(
  { newId, resolve }: AttemptResultDeps,
  attempt: Attempt,
  end: AttemptEnd,
  destination: string | undefined,
  content: Content = { head: noBytes, body: noBytes },
): AttemptEnd {
  if (destination === undefined) return end
  const { row, envelope, policy, trace } = attempt
  const isUrl = isHttpUrl(destination)
  const fnId = isUrl ? deliveryLane(row.fnId) : resolve(row.fnId, destination)
  const hops = (envelope.hops ?? 0) + 1
  if (fnId === undefined)
    return failForwarding(end, policy, destination, 'there is no such function')
  if (hops > hopsMax && !isUrl) {
    return failForwarding(
      end,
      policy,
      destination,
      `the chain exceeds the limit of ${hopsMax} steps`,
    )
  }
  // Only the function's own app may read what it printed.
  const isOwnApp = !isUrl && resolve(row.fnId, destination.replace(/.*\//, '')) === fnId
  const headers = [
    ...headerPairs(content.head).filter(([name]) => /^content-(type|encoding)$/.test(name)),
    ['fnd-source-call-id', end.id],
    ['fnd-source-state', end.outcome],
    ['fnd-source-status', String(end.status)],
    ['fnd-source-error', headerText(isOwnApp ? end.error : publicAttemptError(end.error))],
    ['fnd-source-exception', isOwnApp ? headerText(end.exception ?? '') : ''],
    ...Object.entries(trace ?? {}),
  ]
  const lines = headers.map(([name, value]) => (value ? `${name}: ${value}\r\n` : '')).join('')
  const request = { ...content, head: encodeHead(lines, isUrl ? { url: destination } : { hops }) }
  const call: NewCall = { id: newId(), fnId, dueMs: 0, orderKey: '', waitingMax: 0, request }
  return { ...end, followUps: [...end.followUps, call] }
}

function headerText(text: string): string {
  return text.replace(/[^ -~]+/g, ' ').slice(0, 500)
}

const afterBugMsMax = 3_600_000

/** The record of an attempt that met a bug in fnd. It does not count against the call's limit. */
export function endAfterBug({ id, attempt }: Grant, nodeId: number, nowMs: number): AttemptEnd {
  return {
    id,
    attempt,
    outcome: 'lost',
    dueMs: nowMs + backoffMs(attempt, 1000, afterBugMsMax),
    keepMs: 0,
    startedMs: nowMs,
    endedMs: nowMs,
    nodeId,
    status: 0,
    error: new FndError('internal').message,
    followUps: [],
  }
}
