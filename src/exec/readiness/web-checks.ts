/** Checks a running web process: at its health path's interval, or else after a failed call. */
import { contain } from '../../base/faults.ts'
import { functionSettings } from '../../model/settings/function-settings.ts'
import type { ServiceSettings } from '../../model/settings/settings.ts'
import type { ServiceProcess } from '../service/service-process.ts'
import { FailedChecks } from './failed-checks.ts'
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
  statusOfUnknownPage(timeoutMs: number): Promise<number | undefined>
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
  readonly #failed: FailedChecks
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
    this.#failed = new FailedChecks({
      kind: 'path',
      // Without a health path, only a server that does not respond fails, and it is never kept.
      owner: options.healthPath === undefined ? undefined : options.checkOwner,
      note: text => deps.process.note(text),
    })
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

  /** `knownStatus` is that of a request that was just made, and may save another one. */
  async stillServes(knownStatus?: number): Promise<boolean> {
    const { checkOwner } = this.#options
    // A proxy in the container gives these for a dead app, which only a restart can bring back.
    const ofProxy = checkOwner?.mayRunTwice() ? [] : [502, 504]
    if (knownStatus !== undefined && !ofProxy.includes(knownStatus)) return true
    const startedMs = performance.now()
    const status = await this.#deps.statusOfUnknownPage(this.#timeoutMs)
    if (status !== undefined) return !ofProxy.includes(status)
    return livenessAfter(alive, this.#withoutResponse(startedMs)).failures === 0
  }

  get #timeoutMs(): number {
    return this.#options.pace.timeoutMs ?? Math.min(probeMsMax, this.#callTimeoutMs)
  }

  #withoutResponse(startedMs: number): Check {
    const endedMs = performance.now()
    const outcome = endedMs - startedMs < this.#timeoutMs - timerSlackMs ? 'closed' : 'silent'
    return { startedMs, endedMs, ...this.#options.checkOwner?.activity(), outcome }
  }

  #checkAfter(ms: number): void {
    const unit = { operation: 'checking a web service' }
    this.#timer = setTimeout(() => contain(unit, () => this.#check()), ms)
  }

  async #check(): Promise<void> {
    const { healthPath, pace } = this.#options
    await this.#failed.beforeCheck()
    const { reason, status, ...check } = await this.#probe()
    if (this.#isStopped) return
    if (check.outcome === 'passed') this.#failed.recordPass(check.startedMs)
    else this.#failed.recordFailure(check.endedMs)
    const isReplaceable = mayReplace(check.outcome, this.#options)
    // The time with a closed port must not count against a server that has just opened it again.
    const before = isReplaceable === this.#wasReplaceable ? this.#liveness : alive
    this.#liveness = livenessAfter(before, check)
    this.#wasReplaceable = isReplaceable
    const { failures } = this.#liveness
    if (failures >= pace.retries && failures > before.failures) {
      const stays =
        !isReplaceable || (await this.#failed.keeps(reason, () => this.stillServes(status)))
      if (this.#isStopped) return
      if (!stays) return this.#replace(reason)
      if (!isReplaceable) this.#report(reason)
    }
    if (check.outcome === 'passed') this.#report(undefined)
    if (check.outcome === 'passed' && healthPath === undefined) this.#timer = undefined
    else this.#checkAfter(this.#failed.intervalMsOf(pace.intervalMs))
  }

  async #probe(): Promise<Check & { readonly reason: string; readonly status?: number }> {
    const { healthPath = '/' } = this.#options
    const startedMs = performance.now()
    const result = await this.#deps.send(this.#timeoutMs)
    const got = result ? `status ${result.status} (${describeOrigin(result)})` : 'no response'
    const reason = `GET ${healthPath} got ${got}`
    if (result === undefined) return { ...this.#withoutResponse(startedMs), reason }
    const outcome = this.#deps.passes(result) ? 'passed' : 'failed'
    return { startedMs, endedMs: performance.now(), outcome, reason, status: result.status }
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
