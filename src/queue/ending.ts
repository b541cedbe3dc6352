/** From an attempt's result to what the log records: a retry, or the end and its follow-ups. */
import type { AttemptEnd, Content, NewCall } from '../store/queue/commands.ts'
import type { Attempt, AttemptResult } from './attempt.ts'
import { noBytes } from './contents.ts'
import { deliveryLane, encodeHead, headerPairs } from './envelope.ts'
import { isWebAddress, judge, type Policy } from './policy.ts'

export interface EndingParts {
  readonly nodeId: number
  readonly newId: () => string
  /** The id of the function that function `fnId` means by `name` or `app/name`. */
  readonly resolve: (fnId: string, name: string) => string | undefined
}

/** Functions that name each other as destinations would otherwise run for ever. */
const hopsMax = 16

export function endOf(parts: EndingParts, attempt: Attempt, result: AttemptResult): AttemptEnd {
  const { grant, row, policy } = attempt
  const { status, error, answer } = result
  const nowMs = Date.now()
  const retryAfterMs = retryAfterMsOf(result.retryAfter, nowMs)
  const made = grant.attempt - row.attemptsBefore
  const { outcome, pauseMs } = judge(policy, { status, retryAfterMs }, made, Math.random())
  const end: AttemptEnd = {
    id: grant.id,
    attempt: grant.attempt,
    outcome,
    dueMs: nowMs + pauseMs,
    keepMs: outcome === 'done' ? policy.keepResultsMs : policy.keepFailedMs,
    startedMs: attempt.startedMs || nowMs,
    endedMs: nowMs,
    nodeId: parts.nodeId,
    status,
    error,
    answer: outcome === 'retry' ? undefined : answer,
    followUps: [],
  }
  if (outcome === 'retry') return end
  const passed = toDestination(parts, attempt, end)
  return withFollowUp(parts, attempt, passed, attempt.envelope.callback, answer)
}

function toDestination(parts: EndingParts, attempt: Attempt, end: AttemptEnd): AttemptEnd {
  const { policy, request } = attempt
  if (end.outcome === 'failed') return withFollowUp(parts, attempt, end, policy.onFailure, request)
  if (policy.onSuccess === undefined) return end
  if (end.answer === undefined) return notPassedOn(end, policy, policy.onSuccess, 'no response')
  return withFollowUp(parts, attempt, end, policy.onSuccess, end.answer)
}

/** The call counts as failed, so that its owner finds it and can run it again. */
function notPassedOn(end: AttemptEnd, policy: Policy, to: string, why: string): AttemptEnd {
  const error = `Not passed on to ${to}: ${why}. ${end.error}`.trim()
  return { ...end, outcome: 'failed', keepMs: policy.keepFailedMs, error }
}

function retryAfterMsOf(text: string | undefined, nowMs: number): number | undefined {
  if (text === undefined) return undefined
  const waitMs = /^\d+$/.test(text) ? Number(text) * 1000 : Date.parse(text) - nowMs
  return Number.isNaN(waitMs) ? undefined : waitMs
}

function withFollowUp(
  { newId, resolve }: EndingParts,
  { row, envelope, policy }: Attempt,
  end: AttemptEnd,
  destination: string | undefined,
  content: Content = { head: noBytes, body: noBytes },
): AttemptEnd {
  if (destination === undefined) return end
  const isUrl = isWebAddress(destination)
  const fnId = isUrl ? deliveryLane(row.fnId) : resolve(row.fnId, destination)
  const hops = (envelope.hops ?? 0) + 1
  if (fnId === undefined) return notPassedOn(end, policy, destination, 'there is no such function')
  if (hops > hopsMax && !isUrl) {
    return notPassedOn(end, policy, destination, `a chain has ${hopsMax} steps at most`)
  }
  const headers = [
    ...headerPairs(content.head).filter(([name]) => /^content-(type|encoding)$/.test(name)),
    ['fnd-source-call-id', end.id],
    ['fnd-source-state', end.outcome],
    ['fnd-source-status', String(end.status)],
    ['fnd-source-error', end.error.replace(/[^ -~]+/g, ' ').slice(0, 500)],
  ]
  const lines = headers.map(([name, value]) => (value ? `${name}: ${value}\r\n` : '')).join('')
  const request = { ...content, head: encodeHead(lines, isUrl ? { url: destination } : { hops }) }
  const call: NewCall = { id: newId(), fnId, dueMs: 0, orderKey: '', waitingMax: 0, request }
  return { ...end, followUps: [...end.followUps, call] }
}
