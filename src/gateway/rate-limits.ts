/** Applies the request rate limits of functions: identifies the caller, and refuses with 429. */
import { FndError } from '../base/errors.ts'
import type { HttpRequest } from '../http/server/request.ts'
import { type RateCount, RateLimiter, rateReportMs } from '../lb/rate-limiter.ts'
import type { Fn } from '../model/objects.ts'
import { functionSettings } from '../model/settings/function-settings.ts'
import { readSettings } from '../model/settings/setting.ts'
import type { CallerKind, Rate } from '../model/settings/setting-types.ts'
import { rateLimitBySetting, rateLimitSetting } from '../model/settings/settings.ts'
import type { RouteChange } from '../store/state/routing/routes.ts'
import type { FnRoute } from '../store/state/state.ts'
import { type Callers, networkOf } from './forwarded.ts'

export interface RateLimitsDeps {
  readonly callers: Pick<Callers, 'clientOf'>
  readonly fnOf: (fnId: string) => Fn | undefined
  readonly nowMs: () => number
  readonly hasPeers: () => boolean
  /** Sends counts to the other nodes. One that misses them is not told later. */
  readonly report: (counts: readonly RateCount[]) => void
  readonly onRefused: (route: FnRoute, calls: number) => void
}

interface Rule {
  readonly rate: Rate
  readonly by: CallerKind | undefined
  /** The limit in words. */
  readonly text: string
}

/** The key of the bucket that all callers share. */
const everyone = 0

export class RateLimits implements Disposable {
  readonly #deps: RateLimitsDeps
  readonly #limiter = new RateLimiter()
  readonly #rules = new WeakMap<Fn, Rule>()
  /** Set while there are counts to report. */
  #timer: Timer | undefined

  constructor(deps: RateLimitsDeps) {
    this.#deps = deps
  }

  /**
   * Counts calls, or throws `FndError` and counts none. `credential` names the token or key that
   * the request was checked for.
   */
  take(route: FnRoute, request: HttpRequest, credential: string | undefined, calls = 1): void {
    const rule = this.#ruleOf(route.fn)
    if (rule === undefined) return
    const { nowMs, hasPeers } = this.#deps
    const caller = this.#callerOf(rule, request, credential)
    const atMs = nowMs()
    this.#require(route, rule, caller, calls, atMs)
    this.#limiter.charge(route.fn.id, caller, rule.rate, calls, atMs)
    if (!hasPeers()) return
    this.#limiter.note(route.fn.id, caller, calls)
    if (this.#timer === undefined) this.#reportSoon()
  }

  /** Throws as `take` would for one call, but counts nothing. */
  check(route: FnRoute, request: HttpRequest, credential: string | undefined): void {
    const rule = this.#ruleOf(route.fn)
    if (rule === undefined) return
    this.#require(route, rule, this.#callerOf(rule, request, credential), 1, this.#deps.nowMs())
  }

  /** Charges the calls that another node has accepted. */
  receive(counts: readonly RateCount[]): void {
    const { fnOf, nowMs } = this.#deps
    const atMs = nowMs()
    for (const [fnId, caller, calls] of counts) {
      const fn = fnOf(fnId)
      const rule = fn && this.#ruleOf(fn)
      if (rule !== undefined) this.#limiter.charge(fnId, caller, rule.rate, calls, atMs)
    }
  }

  /** A new limit starts with full buckets. */
  routeChanged({ fnId, before, after }: RouteChange): void {
    const differs = (key: string) => before?.fn.annotations[key] !== after?.fn.annotations[key]
    if (differs(rateLimitSetting) || differs(rateLimitBySetting)) this.#limiter.forget(fnId)
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#timer)
  }

  #reportSoon(): void {
    this.#timer = setTimeout(() => {
      this.#timer = undefined
      this.#deps.report(this.#limiter.takeReport())
    }, rateReportMs)
  }

  #require(route: FnRoute, rule: Rule, caller: number, calls: number, nowMs: number): void {
    const waitMs = this.#limiter.waitMs(route.fn.id, caller, rule.rate, calls, nowMs)
    if (waitMs === 0) return
    this.#deps.onRefused(route, calls)
    const detail = `it accepts ${rule.text}`
    if (calls <= rule.rate.count) {
      throw new FndError('rate-limited', { detail, retryAfterS: Math.ceil(waitMs / 1000) })
    }
    // No wait would help.
    const message = `Send at most ${rule.rate.count} calls in a batch`
    throw new FndError('request-too-large', { message, detail })
  }

  #ruleOf(fn: Fn): Rule | undefined {
    const stored = fn.annotations[rateLimitSetting]
    if (stored === undefined) return undefined
    const known = this.#rules.get(fn)
    if (known !== undefined) return known
    const settings = readSettings(functionSettings.access, fn.annotations)
    const { rateLimit: rate, rateLimitBy: by } = settings
    if (rate === undefined) return undefined
    const rule = { rate, by, text: `${JSON.parse(stored)}${by ? ' from each caller' : ''}` }
    this.#rules.set(fn, rule)
    return rule
  }

  /** A request that lacks the token or the header counts by its address. */
  #callerOf({ by }: Rule, request: HttpRequest, credential: string | undefined): number {
    if (by === undefined) return everyone
    const own =
      typeof by === 'object' ? request.headers.get(by.header) : by === 'token' && credential
    return own ? keyOf(own, 1n) : keyOf(networkOf(this.#deps.callers.clientOf(request)), 2n)
  }
}

/**
 * A hash, so that a key has a fixed size and no header's value reaches another node. The seed keeps
 * a header that spells an address apart from that address.
 */
function keyOf(text: string, seed: bigint): number {
  return Number(Bun.hash.wyhash(text, seed) >> 12n)
}
