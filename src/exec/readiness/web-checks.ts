/** Checks a running web process: at its health path's interval, or else after a failed call. */
import { contain } from '../../base/faults.ts'
import { functionSettings } from '../../model/settings/function-settings.ts'
import type { ServiceSettings } from '../../model/settings/settings.ts'
import type { ServiceProcess } from '../service/service-process.ts'
import {
  alive,
  type Check,
  type CheckOwner,
  type DeclaredChecks,
  livenessAfter,
  mayReplace,
} from './liveness.ts'
import { describeOrigin, type ProbeResult } from './probe.ts'

export interface WebCheckOptions extends DeclaredChecks {
  readonly pace: Pace
  readonly callTimeoutMs: number
  /** The grace period of an instance that is stopped after failed checks. */
  readonly failedGraceMs: number
  readonly checkOwner: CheckOwner | undefined
}

interface Pace {
  readonly intervalMs: number
  readonly timeoutMs: number | undefined
  readonly retries: number
}

interface WebCheckDeps {
  readonly process: ServiceProcess
  send(timeoutMs: number): Promise<ProbeResult | undefined>
  passes(result: ProbeResult | undefined): boolean
  onReplace(): void
}

const pathIntervalS = 5
const recheckIntervalMs = 1000
const probeMsMax = 10_000
/** A timer may fire slightly early. */
const timerSlackMs = 10

export function paceOf(service: ServiceSettings = {}): Pace {
  const { healthPath, healthIntervalS = pathIntervalS, healthTimeoutS, healthRetries } = service
  const retries = functionSettings.service.healthRetries.default
  if (healthPath === undefined)
    return { intervalMs: recheckIntervalMs, timeoutMs: undefined, retries }
  return {
    intervalMs: healthIntervalS * 1000,
    timeoutMs: healthTimeoutS && healthTimeoutS * 1000,
    retries: healthRetries ?? retries,
  }
}

export class WebChecks {
  /** Set once the instance is being replaced. */
  failedCheck: string | undefined
  readonly #options: WebCheckOptions
  readonly #deps: WebCheckDeps
  #callTimeoutMs: number
  /** Set while a check is planned or under way. */
  #timer: ReturnType<typeof setTimeout> | undefined
  #liveness = alive
  #wasReplaceable = true
  #isReported = false
  #isStopped = false

  constructor(options: WebCheckOptions, deps: WebCheckDeps) {
    this.#options = options
    this.#deps = deps
    this.#callTimeoutMs = options.callTimeoutMs
    if (options.healthPath !== undefined) this.#checkAfter(options.pace.intervalMs)
  }

  recheck(callTimeoutMs: number): void {
    this.#callTimeoutMs = callTimeoutMs
    if (this.#timer === undefined && !this.#isStopped) this.#checkAfter(0)
  }

  stop(): void {
    this.#isStopped = true
    clearTimeout(this.#timer)
  }

  #checkAfter(ms: number): void {
    const unit = { operation: 'checking a web service' }
    this.#timer = setTimeout(() => contain(unit, () => this.#check()), ms)
  }

  async #check(): Promise<void> {
    const { healthPath, pace } = this.#options
    const { reason, ...check } = await this.#probe()
    if (this.#isStopped) return
    const isReplaceable = mayReplace(check.outcome, this.#options)
    // The time with a closed port must not count against a server that has just opened it again.
    const before = isReplaceable === this.#wasReplaceable ? this.#liveness : alive
    this.#liveness = livenessAfter(before, check)
    this.#wasReplaceable = isReplaceable
    if (this.#liveness.failures >= pace.retries) {
      if (isReplaceable) return this.#replace(reason)
      this.#report(reason)
    }
    if (check.outcome === 'passed') this.#report(undefined)
    if (check.outcome === 'passed' && healthPath === undefined) this.#timer = undefined
    else this.#checkAfter(pace.intervalMs)
  }

  async #probe(): Promise<Check & { readonly reason: string }> {
    const { healthPath = '/', pace, checkOwner } = this.#options
    const timeoutMs = pace.timeoutMs ?? Math.min(probeMsMax, this.#callTimeoutMs)
    const startedMs = performance.now()
    const result = await this.#deps.send(timeoutMs)
    const endedMs = performance.now()
    const got = result ? `status ${result.status} (${describeOrigin(result)})` : 'no response'
    const check = { startedMs, endedMs, reason: `GET ${healthPath} got ${got}` }
    if (result !== undefined)
      return { ...check, outcome: this.#deps.passes(result) ? 'passed' : 'failed' }
    const outcome = endedMs - startedMs < timeoutMs - timerSlackMs ? 'closed' : 'silent'
    return { ...check, ...checkOwner?.activity(), outcome }
  }

  #report(reason: string | undefined): void {
    if (this.#isReported === (reason !== undefined)) return
    this.#isReported = reason !== undefined
    this.#options.checkOwner?.reportOutage(reason)
    this.#deps.process.note(
      reason === undefined
        ? 'the instance responds again'
        : `${reason}; the instance keeps running, because no health check has failed`,
    )
  }

  async #replace(reason: string): Promise<void> {
    const { process, onReplace } = this.#deps
    this.failedCheck = reason
    onReplace()
    process.note(`replacing the instance: ${reason}`)
    await this.#options.checkOwner?.finishCalls()
    if (!this.#isStopped) await process.stop(this.#options.failedGraceMs)
  }
}
