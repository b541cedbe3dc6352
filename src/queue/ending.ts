/** From an attempt's result to what the log records: a retry, or the end and its follow-ups. */
import type { AttemptEnd, Content, NewCall } from '../store/queue/commands.ts'
import type { Attempt, AttemptResult } from './attempt.ts'
import { noBytes } from './contents.ts'
import { deliveryLane, encodeHead, headerPairs } from './envelope.ts'
import { isWebAddress, judge } from './policy.ts'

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
  const owned =
    outcome === 'done'
      ? withFollowUp(parts, attempt, end, policy.onSuccess, answer)
      : withFollowUp(parts, attempt, end, policy.onFailure, attempt.request)
  return withFollowUp(parts, attempt, owned, attempt.envelope.callback, answer)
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
  if (fnId === undefined || (hops > hopsMax && !isUrl)) {
    // It counts as failed, so that the owner finds it and can run it again.
    const why =
      fnId === undefined ? 'there is no such function' : `a chain has ${hopsMax} steps at most`
    const error = `Not passed on to ${destination}: ${why}. ${end.error}`.trim()
    return { ...end, outcome: 'failed', keepMs: policy.keepFailedMs, error }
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
