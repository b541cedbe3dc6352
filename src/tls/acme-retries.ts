/**
 * Decides when a name that failed its validation is ordered again. A sign that its DNS record was
 * corrected brings the order forward, as far as the CA's limits allow. Pure.
 */
import { backoffMs } from '../base/time/backoff.ts'

/** A client asked for the name, its function was deployed, or its DNS records changed. */
export type Sign = 'visit' | 'deploy' | 'dns'
type Reason = Sign | 'schedule'

/**
 * Starts the stored error if the CA could not validate the name. Any other failure keeps its time,
 * which the CA may have demanded.
 */
export const validationFailed = 'validation failed: '

export function hasFailedValidation(row: { readonly error: string } | undefined): boolean {
  return row?.error.startsWith(validationFailed) === true
}

const hourMs = 3_600_000
/**
 * The failures within an hour at which a reason starts no more orders. Let's Encrypt allows 5 for a
 * name, and 100 orders for the account. Weaker reasons leave room for stronger ones.
 */
const failuresMax: Readonly<Record<Reason, { name: number; account: number }>> = {
  schedule: { name: 2, account: 40 },
  visit: { name: 3, account: 50 },
  deploy: { name: 4, account: 60 },
  dns: { name: 5, account: 80 },
}
/** The CA may see a new record later than fnd does, so a change is worth a second order. */
const secondTryMs = 60_000

export interface FailingName {
  readonly name: string
  readonly failures: number
  readonly dueMs: number
  /** A certificate is in use, which the failures of other names must not let expire. */
  readonly isRenewal: boolean
}

interface History {
  readonly signs: Set<Sign>
  failedMs: number[]
  hasSecondTry: boolean
}

export class Retries {
  readonly #byName = new Map<string, History>()
  #accountFailedMs: number[] = []

  noteSign(name: string, sign: Sign): void {
    this.#historyOf(name).signs.add(sign)
  }

  /** A sign that arrives during the order stays, because the CA may have looked before it. */
  noteOrder(name: string): void {
    const history = this.#historyOf(name)
    history.hasSecondTry = history.signs.has('dns')
    history.signs.clear()
  }

  /** Returns the earliest time for an order without a sign. */
  noteFailure(name: string, nowMs: number): number {
    const history = this.#historyOf(name)
    history.failedMs = [...withinHour(history.failedMs, nowMs), nowMs]
    this.#accountFailedMs = [...withinHour(this.#accountFailedMs, nowMs), nowMs]
    const oldestMs = history.failedMs.at(-failuresMax.schedule.name)
    return oldestMs === undefined ? nowMs : oldestMs + hourMs
  }

  forget(name: string): void {
    this.#byName.delete(name)
  }

  isDue({ name, failures, dueMs, isRenewal }: FailingName, nowMs: number): boolean {
    const { signs, failedMs, hasSecondTry } = this.#historyOf(name)
    const sinceMs = nowMs - (failedMs.at(-1) ?? Number.NEGATIVE_INFINITY)
    const allows = (reason: Reason): boolean =>
      withinHour(failedMs, nowMs).length < failuresMax[reason].name &&
      (isRenewal || withinHour(this.#accountFailedMs, nowMs).length < failuresMax[reason].account)
    if (signs.has('dns') || (hasSecondTry && sinceMs >= secondTryMs)) return allows('dns')
    if (signs.has('deploy')) return allows('deploy')
    // Anyone can visit, and CAs suspend a name that goes on failing at a high rate.
    if (signs.has('visit') && sinceMs >= backoffMs(failures, 10_000, 3 * hourMs)) {
      return allows('visit')
    }
    return dueMs <= nowMs && allows('schedule')
  }

  #historyOf(name: string): History {
    return this.#byName.getOrInsertComputed(name, () => ({
      signs: new Set(),
      failedMs: [],
      hasSecondTry: false,
    }))
  }
}

function withinHour(timesMs: readonly number[], nowMs: number): number[] {
  return timesMs.filter(ms => nowMs - ms < hourMs)
}
