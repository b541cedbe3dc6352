/** Decides what the checks of a running instance prove. Pure. */

/** `silent` is a check that has timed out, and `closed` one whose connection has failed. */
export type CheckOutcome = 'passed' | 'failed' | 'silent' | 'closed'

export interface CallActivity {
  /** How long the oldest call that is within its timeout has run. */
  readonly oldestCallMs?: number | undefined
  /** The ages of the streams that have outlasted the timeout because their bytes still flow. */
  readonly streamsMs?: readonly number[]
  /** The time since the instance last completed a response. */
  readonly sinceResponseMs?: number | undefined
}

/** The two health checks that a service can declare: a path and a command. */
export const checkKinds = ['path', 'command'] as const
export type CheckKind = (typeof checkKinds)[number]

/** What the checks of an instance need of the runner. A trial has none. */
export interface CheckOwner {
  activity(): CallActivity
  /** Gives the instance no further calls, and resolves when its running ones have ended. */
  finishCalls(): Promise<void>
  /** Reports why an instance that keeps running does not serve, or undefined once it does. */
  reportOutage(reason: string | undefined): void
  /** Whether a new instance may start while this one runs. */
  mayRunTwice(): boolean
  /** `passedMs` is the start of the check, or `-Infinity` if it has failed. */
  recordCheck(kind: CheckKind, passedMs: number): void
  /** When any instance of the service last passed, on any node; `-Infinity` if all fail. */
  lastPassOfServiceMs(kind: CheckKind): Promise<number>
  /** Reports why an instance that still gets calls fails, or undefined once it passes. */
  keepServing(kind: CheckKind, reason: string | undefined): void
}

export interface Check extends CallActivity {
  readonly outcome: CheckOutcome
  readonly startedMs: number
  readonly endedMs: number
}

export interface Liveness {
  /** The failures since the last check that passed. */
  readonly failures: number
  /** The end of the first check without a response since the instance last responded at all. */
  readonly silentFromMs?: number
  /** The start of the last check that passed. */
  readonly passedMs?: number | undefined
}

export const alive: Liveness = { failures: 0 }

/**
 * A check without a response does not count if a call may have occupied the server. Calls that
 * began during the silence cannot be its cause. Otherwise, steady visitors would keep a server that
 * hangs from ever being replaced. Nor is a stream the cause if the server has responded while the
 * stream was open.
 */
export function livenessAfter(before: Liveness, check: Check): Liveness {
  const { outcome, startedMs, endedMs, oldestCallMs, sinceResponseMs = Infinity } = check
  if (outcome === 'passed') return { failures: 0, passedMs: startedMs }
  const { passedMs } = before
  if (outcome === 'failed') return { failures: before.failures + 1, passedMs }
  const respondedMs = endedMs - sinceResponseMs
  const { silentFromMs: earlierMs = endedMs } = before
  const silentFromMs = respondedMs > earlierMs ? endedMs : earlierMs
  const hasOlderCall = oldestCallMs !== undefined && endedMs - oldestCallMs <= silentFromMs
  const freeMs = Math.max(passedMs ?? -Infinity, respondedMs)
  const mayBlock = (ageMs: number): boolean =>
    endedMs - ageMs >= freeMs && endedMs - ageMs <= silentFromMs
  const wasBusy = hasOlderCall || check.streamsMs?.some(mayBlock) || respondedMs >= startedMs
  return { failures: before.failures + (wasBusy ? 0 : 1), silentFromMs, passedMs }
}

export interface DeclaredChecks {
  readonly healthPath: string | undefined
  readonly hasHealthCommand?: boolean
  readonly opensAnyPort: boolean
}

/**
 * Whether HTTP checks with this outcome may replace the instance. A declared check decides alone.
 * The image of a Compose service may close its port on purpose, as installers do.
 */
export function mayReplace(outcome: CheckOutcome, declared: DeclaredChecks): boolean {
  if (declared.healthPath !== undefined) return true
  return !declared.hasHealthCommand && !(declared.opensAnyPort && outcome === 'closed')
}
