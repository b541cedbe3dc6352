/** A function's settings for queued calls, which are `fnd.io/*` annotations. Pure. */
import { parseDuration } from '../duration.ts'
import type { Annotations } from '../store/state/objects.ts'

export interface Policy {
  readonly attempts: number
  /** The pause after the first failed attempt; it doubles up to `retryDelayMsMax`. */
  readonly retryDelayMs: number
  readonly retryDelayMsMax: number
  /** Calls that run at once in the whole cluster. */
  readonly runningMax: number
  readonly waitingMax: number
  readonly keepResultsMs: number
  readonly keepFailedMs: number
  /** Undefined: the function's own timeout. */
  readonly timeoutMs: number | undefined
  /** A function (`name` or `app/name`) or a URL. */
  readonly onSuccess: string | undefined
  readonly onFailure: string | undefined
}

type Check = (value: unknown) => string | undefined

const count =
  (max: number): Check =>
  value =>
    typeof value === 'number' && Number.isInteger(value) && value >= 1 && value <= max
      ? undefined
      : `must be a whole number from 1 to ${max}`

const duration =
  (min: string, max: string): Check =>
  value => {
    const [valueMs = -1, minMs = 0, maxMs = 0] = [value, min, max].map(parseDuration)
    return valueMs >= minMs && valueMs <= maxMs
      ? undefined
      : `must be a time from "${min}" to "${max}"`
  }

const destination: Check = value =>
  typeof value === 'string' && (isWebAddress(value) || /^([\w-]+\/)?[\w.~$&+:=@-]+$/.test(value))
    ? undefined
    : 'must be a function, as "name" or "app/name", or an http or https URL'

export function isWebAddress(text: string): boolean {
  return /^https?:\/\/[!-~]+$/.test(text) && URL.canParse(text)
}

export const asyncSetting = 'fnd.io/async'

export const policyChecks: readonly (readonly [string, Check])[] = [
  [asyncSetting, value => (typeof value === 'boolean' ? undefined : 'must be true or false')],
  ['fnd.io/attempts', count(100)],
  ['fnd.io/retry-delay', duration('0s', '1d')],
  ['fnd.io/max-retry-delay', duration('0s', '1d')],
  ['fnd.io/max-running', count(1000)],
  ['fnd.io/max-waiting', count(1_000_000_000)],
  ['fnd.io/keep-results', duration('0s', '365d')],
  ['fnd.io/keep-failed', duration('0s', '365d')],
  ['fnd.io/async-timeout', duration('1s', '6h')],
  ['fnd.io/on-success', destination],
  ['fnd.io/on-failure', destination],
]

const dayMs = 86_400_000
const parsed = new WeakMap<Annotations, Policy>()

export function policyOf(annotations: Annotations): Policy {
  const known = parsed.get(annotations)
  if (known !== undefined) return known
  const value = (name: string) => JSON.parse(annotations[`fnd.io/${name}`] ?? 'null') ?? undefined
  const retryDelayMs = parseDuration(value('retry-delay')) ?? 1000
  const policy: Policy = {
    attempts: value('attempts') ?? 3,
    retryDelayMs,
    retryDelayMsMax: parseDuration(value('max-retry-delay')) ?? Math.max(retryDelayMs, 600_000),
    runningMax: value('max-running') ?? 100,
    waitingMax: value('max-waiting') ?? 1_000_000,
    keepResultsMs: parseDuration(value('keep-results')) ?? dayMs,
    keepFailedMs: parseDuration(value('keep-failed')) ?? 14 * dayMs,
    timeoutMs: parseDuration(value('async-timeout')),
    onSuccess: value('on-success'),
    onFailure: value('on-failure'),
  }
  parsed.set(annotations, policy)
  return policy
}

const defaultPolicy = policyOf({})

/** Calls of a deleted function fail at once, and stay for their callers to see that. */
export const orphanPolicy: Policy = { ...defaultPolicy, attempts: 1, keepFailedMs: 3_600_000 }

/** Deliveries to URLs are tried for about an hour. */
export const deliveryPolicy: Policy = { ...defaultPolicy, attempts: 16, runningMax: 16 }

export interface Result {
  /** The function's own status; 0 when there was no answer. */
  readonly status: number
  readonly retryAfterMs: number | undefined
}

export interface Verdict {
  readonly outcome: 'done' | 'failed' | 'retry'
  readonly pauseMs: number
}

/** What follows from attempt number `made`. `random` is uniform in [0, 1). */
export function judge(policy: Policy, result: Result, made: number, random: number): Verdict {
  const { status, retryAfterMs } = result
  if (status > 0 && status < 400) return { outcome: 'done', pauseMs: 0 }
  const asksAgain = status === 429 && retryAfterMs !== undefined
  const isFinal = status >= 400 && status < 500 && !asksAgain
  if (isFinal || made >= policy.attempts) return { outcome: 'failed', pauseMs: 0 }
  const grownMs = Math.min(policy.retryDelayMs * 2 ** (made - 1), policy.retryDelayMsMax)
  const pauseMs = Math.max(grownMs * (1 - random / 4), Math.min(retryAfterMs ?? 0, dayMs))
  return { outcome: 'retry', pauseMs: Math.ceil(pauseMs) }
}
