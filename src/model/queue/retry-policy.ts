/** The retry policy of queued calls, read from a function's queue settings. Pure. */

import { backoffMs } from '../../base/time/backoff.ts'
import type { Annotations } from '../objects.ts'
import { functionSettings } from '../settings/function-settings.ts'
import {
  annotationKeyOf,
  defaultsOf,
  readSettings,
  type SettingsWithDefaults,
} from '../settings/setting.ts'

const { queue } = functionSettings

export type Policy = Omit<SettingsWithDefaults<typeof queue>, 'isAsync'> & {
  /** Whether `runningMax` was set, instead of being the default. */
  readonly hasOwnRunningMax: boolean
  /** Statuses from 400 to 499 that are retried even without `Retry-After`. */
  readonly retriedStatuses?: readonly number[]
}

export const asyncSetting = annotationKeyOf(queue.isAsync)
export const pausedSetting = annotationKeyOf(queue.isPaused)

const dayMs = 86_400_000
const defaults = defaultsOf(queue)
const parsed = new WeakMap<Annotations, Policy>()

export function policyOf(annotations: Annotations): Policy {
  const known = parsed.get(annotations)
  if (known !== undefined) return known
  const given = readSettings(queue, annotations)
  const retryDelayMsMax = Math.max(given.retryDelayMs ?? 0, defaults.retryDelayMsMax)
  const hasOwnRunningMax = given.runningMax !== undefined
  const policy: Policy = { ...defaults, retryDelayMsMax, hasOwnRunningMax, ...given }
  parsed.set(annotations, policy)
  return policy
}

const defaultPolicy = policyOf({})
const commandTimeoutMs = 3_600_000

/** The defaults for a request do not fit a command: it may run long, and is rarely idempotent. */
export function commandPolicyOf(annotations: Annotations): Policy & { readonly timeoutMs: number } {
  const { attempts = 1, timeoutMs = commandTimeoutMs } = readSettings(queue, annotations)
  return { ...policyOf(annotations), attempts, timeoutMs }
}

/** Calls of a deleted function fail at once. `annotations` has the retention that it had. */
export function orphanPolicy(annotations: Annotations): Policy {
  const { keepFailedMs, keepResultsMs } = policyOf(annotations)
  return { ...defaultPolicy, attempts: 1, keepFailedMs, keepResultsMs }
}

/** Deliveries to URLs are retried for about an hour. */
export const deliveryPolicy: Policy = {
  ...defaultPolicy,
  attempts: 16,
  runningMax: 16,
  retriedStatuses: [408, 429],
}

export interface Result {
  /** The function's HTTP status; 0 if it did not respond. */
  readonly status: number
  readonly retryAfterMs: number | undefined
  /** The attempt has failed whatever its status is, and another attempt would not help. */
  readonly isFinalFailure?: boolean | undefined
}

export interface RetryDecision {
  readonly outcome: 'done' | 'failed' | 'retry'
  readonly pauseMs: number
}

/** Decides whether to retry after attempt number `attempt`. `random` is uniform in [0, 1). */
export function decideRetry(
  policy: Policy,
  result: Result,
  attempt: number,
  random: number,
): RetryDecision {
  const { status, retryAfterMs } = result
  if (result.isFinalFailure) return { outcome: 'failed', pauseMs: 0 }
  if (status > 0 && status < 400) return { outcome: 'done', pauseMs: 0 }
  const isRetryRequested =
    (status === 429 && retryAfterMs !== undefined) || policy.retriedStatuses?.includes(status)
  const isFinal = status >= 400 && status < 500 && !isRetryRequested
  if (isFinal || attempt >= policy.attempts) return { outcome: 'failed', pauseMs: 0 }
  const fullMs = backoffMs(attempt, policy.retryDelayMs, policy.retryDelayMsMax)
  const pauseMs = Math.max(fullMs * (1 - random / 4), Math.min(retryAfterMs ?? 0, dayMs))
  return { outcome: 'retry', pauseMs: Math.ceil(pauseMs) }
}
