/** The `web` process as an instance: waits until it serves, and then begins its checks. */

import { FndError } from '../../base/errors.ts'
import { systemClock } from '../../base/time/clock.ts'
import { resolvesWithin } from '../../base/time/wait.ts'
import type { TcpAddress } from '../../http/client/client.ts'
import { PlainClient } from '../../http/client/plain.ts'
import { functionSettings } from '../../model/settings/function-settings.ts'
import type { FnSpec, Instance, StartSpec } from '../driver.ts'
import { failureGraceMsOf } from '../instances/stops.ts'
import { readIfRunning } from '../process/sandboxed-process.ts'
import type { Endpoint, StartHistory } from '../service/endpoint.ts'
import type { ServiceProcess } from '../service/service-process.ts'
import { describeOrigin, Probe, type ProbeResult } from './probe.ts'
import type { Condition } from './progress.ts'
import { RootGuard } from './root-guard.ts'
import { paceOf, type WebCheckOptions, WebChecks } from './web-checks.ts'

export interface WebOptions extends WebCheckOptions {
  readonly id: string
  /** The value of `$PORT`. */
  readonly port: number
  readonly endpoint: Endpoint
  readonly history: StartHistory
  /** Identifies the instance's config and secrets. The first start with new ones gets a request. */
  readonly key: string
  readonly site: StartSpec['site']
  /** Whether the instance must respond to a request even without a health path. */
  readonly isChecked: boolean
  readonly startTimeoutMs: number
  /**
   * Set if the service is known to speak HTTP. After this time, it counts as started even without a
   * response to the request for a page.
   */
  readonly pageMsMax?: number | undefined
  readonly fndUrl: string | undefined
  readonly onUnanswered?: StartSpec['onUnanswered']
  readonly progress?: StartSpec['progress']
  readonly formerVersion?: StartSpec['formerVersion']
  readonly signal: AbortSignal
}

const retryMs = 1000
const unansweredFromMs = 1000
const unansweredEveryMs = 200
/** For a start that a call may be waiting for: half of a call's default timeout. */
const badGatewayMsMax = 15_000
/** An app may log a stack trace for each request that fails. */
const rootPauseMs = 500
const rootRequestMsMax = 15_000

export function startTimeoutMsOf({ service }: FnSpec): number {
  return (service?.startTimeoutS ?? functionSettings.service.startTimeoutS.default) * 1000
}

/** The options that follow from the spec. */
export function webOptionsOf(
  spec: StartSpec,
): Omit<WebOptions, 'id' | 'port' | 'endpoint' | 'history' | 'signal'> {
  return {
    healthPath: spec.service?.healthPath,
    opensAnyPort: spec.service?.opensAnyPort === true,
    pace: paceOf(spec.service),
    checkOwner: spec.checkOwner,
    site: spec.site,
    key: spec.key,
    isChecked: spec.purpose === 'trial' || spec.isStandby === true,
    startTimeoutMs: startTimeoutMsOf(spec),
    callTimeoutMs: spec.timeoutMs,
    failedGraceMs: failureGraceMsOf(spec, spec.purpose, retryMs),
    fndUrl: spec.env.FND_URL,
    onUnanswered: spec.onUnanswered,
    progress: spec.progress,
    formerVersion: spec.formerVersion,
  }
}

export class Web {
  readonly #process: ServiceProcess
  readonly #options: WebOptions
  readonly #probe: Probe
  /** Where calls go. The port is 0 until the process listens. */
  #target: TcpAddress = { hostname: '', port: 0 }
  #client: PlainClient | undefined
  /** Set by the first 502 during the start. */
  #badGatewayUntilMs: number | undefined

  constructor(process: ServiceProcess, options: WebOptions) {
    this.#process = process
    this.#options = options
    this.#probe = new Probe(options.healthPath, options.site)
  }

  /** Rejects with `FndError`; the caller must then stop the process. */
  async start(): Promise<Instance> {
    const status = await this.#waitUntilReady()
    const { sandboxed, pid, exited } = this.#process
    const { id, endpoint, history } = this.#options
    endpoint.onMove?.(port => {
      if (port === this.#target.port) return
      this.#target = { ...this.#target, port }
      this.#client?.retarget(port)
    })
    const checks = new WebChecks(this.#options, {
      process: this.#process,
      send: timeoutMs => this.#probe.send(this.#target, timeoutMs),
      statusOfUnknownPage: timeoutMs => this.#probe.statusOfUnknownPage(this.#target, timeoutMs),
      passes: result => this.#probe.passes(result),
      // The replacement may listen and hang as well, so it has to respond before it is ready.
      onReplace() {
        history.bindsOnce = false
      },
    })
    void exited.then(() => checks.stop())
    return {
      id,
      pid,
      exited: exited.then(exit =>
        checks.failedCheck === undefined ? exit : { ...exit, failedCheck: checks.failedCheck },
      ),
      servesHttp: true,
      portChoice: endpoint.choiceOf?.(this.#target.port),
      ...(status !== undefined && { status }),
      connect: this.#connect,
      stop: graceMs => {
        checks.stop()
        return this.#process.stop(graceMs)
      },
      recheck: callTimeoutMs => checks.recheck(callTimeoutMs),
      stillServes: () => checks.stillServes(),
      responds: async ms => this.#probe.passes(await this.#probe.send(this.#target, ms)),
      sendCheck: async ms => (await this.#probe.send(this.#target, ms))?.status,
      memoryBytes: () => readIfRunning(sandboxed, () => sandboxed.memoryBytes()),
      cpuMs: () => readIfRunning(sandboxed, () => sandboxed.cpuMs()),
    }
  }

  readonly #connect: Instance['connect'] = limits => {
    this.#client = new PlainClient(this.#target, limits, this.#options.fndUrl)
    return this.#client
  }

  /**
   * Sends the start's check, and calls `onUnanswered` while there is no response, because the
   * response may depend on a call of the service to itself.
   */
  async #checkStart(deadlineMs: number): Promise<ProbeResult | undefined> {
    const { healthPath = '/', signal, onUnanswered } = this.#options
    const sentMs = performance.now()
    const sending = this.#probe.send(this.#target, deadlineMs - sentMs, signal)
    let waitMs = unansweredFromMs
    for (; !(await resolvesWithin(systemClock, sending, waitMs)); waitMs = unansweredEveryMs) {
      const ageMs = performance.now() - sentMs
      onUnanswered?.({ request: `GET ${healthPath}`, ageMs, connect: this.#connect })
    }
    onUnanswered?.(undefined)
    return sending
  }

  /** Returns the status of the response, or undefined if the start ended without one. */
  async #waitUntilReady(): Promise<number | undefined> {
    const { endpoint, healthPath, isChecked, key, history, startTimeoutMs } = this.#options
    const { pageMsMax, formerVersion } = this.#options
    const deadlineMs = performance.now() + (pageMsMax ?? startTimeoutMs)
    const guard = formerVersion && new RootGuard(formerVersion, startTimeoutMs, performance.now())
    const mustRespond =
      (healthPath ?? guard) !== undefined || isChecked || history.checkedKey !== key
    let result: ProbeResult | undefined
    for (;;) {
      const target = await endpoint.find()
      this.#options.progress?.waitFor(this.#awaited(target !== undefined, result))
      if (target !== undefined) {
        this.#target = target
        if (!mustRespond && history.bindsOnce) return undefined
        result = (await this.#checkStart(deadlineMs)) ?? result
        if (this.#isReady(result, deadlineMs))
          return this.#accept(guard ? await this.#waitForRoot(guard, result) : result)
      }
      await this.#checkAlive()
      if (performance.now() >= deadlineMs) break
      await (target === undefined ? endpoint.waitForChange() : Bun.sleep(100))
    }
    if (pageMsMax === undefined || this.#target.port === 0) throw this.#timeoutError(result)
    return undefined
  }

  /** Repeats the check for as long as the guard waits, and returns the result that it accepts. */
  async #waitForRoot(guard: RootGuard, first: ProbeResult): Promise<ProbeResult> {
    const { progress, signal } = this.#options
    for (let result = first; ;) {
      const { status } = result
      const verdict = await guard.judge(status, performance.now())
      if (verdict.do === 'accept') return result
      if (verdict.do === 'fail') throw this.#process.error('unhealthy', verdict.reason, { status })
      progress?.waitFor(this.#awaited(true, result))
      await Bun.sleep(rootPauseMs)
      await this.#checkAlive()
      result = (await this.#probe.send(this.#target, rootRequestMsMax, signal)) ?? result
    }
  }

  async #checkAlive(): Promise<void> {
    if (this.#process.sandboxed.child.hasExited) throw await this.#process.exitError()
    if (this.#options.signal.aborted)
      throw new FndError('init-failed', { detail: 'the start was cancelled' })
  }

  #awaited(isListening: boolean, result: ProbeResult | undefined): Condition {
    const { port, healthPath = '/' } = this.#options
    if (result !== undefined)
      return { what: `GET ${healthPath} to succeed (status ${result.status})` }
    if (isListening) return { what: `a response to GET ${healthPath}` }
    const isContainer = this.#process.sandboxed.hostname !== undefined
    return { what: isContainer ? `port ${port} to open` : 'it to listen on $PORT', port }
  }

  /**
   * A proxy inside the service, such as nginx or Rails' Thruster, responds with 502 until the app
   * behind it listens. The wait has a limit, because the 502 may be the app's own response.
   */
  #isReady(result: ProbeResult | undefined, deadlineMs: number): result is ProbeResult {
    const { history, key, isChecked, startTimeoutMs } = this.#options
    if (!this.#probe.passes(result)) return false
    if (result?.status !== 502 || (history.checkedKey === key && history.status === 502))
      return true
    const nowMs = performance.now()
    const waitMs = isChecked ? startTimeoutMs / 2 : badGatewayMsMax
    this.#badGatewayUntilMs ??= Math.min(nowMs + waitMs, deadlineMs - retryMs)
    return nowMs >= this.#badGatewayUntilMs
  }

  /** Records for later instances how this one started, and returns its status. */
  #accept({ status, host }: ProbeResult): number {
    const { endpoint, history, key } = this.#options
    // Django logs nothing when it refuses a host name.
    if (status === 400 && history.checkedKey !== key) {
      const hint = `if the app has a list such as ALLOWED_HOSTS, add ${host.replace(/:\d+$/, '')}`
      this.#process.note(`GET / got status 400; ${hint}`)
    }
    history.bindsOnce =
      this.#badGatewayUntilMs === undefined && endpoint.isBoundOnce(this.#target.port)
    history.checkedKey = key
    history.status = status
    return status
  }

  #timeoutError(result: ProbeResult | undefined): FndError {
    const process = this.#process
    const { healthPath = '/', startTimeoutMs } = this.#options
    const within = `within ${startTimeoutMs / 1000} s`
    if (process.sandboxed.outOfMemoryKills() > 0) {
      return process.error('out-of-memory', 'out of memory')
    }
    if (result !== undefined) {
      const { status } = result
      const reason = `GET ${healthPath} responds with ${status} (${describeOrigin(result)})`
      return process.error('unhealthy', reason, { status })
    }
    if (this.#target.port !== 0) {
      return process.error('no-response', `no HTTP response to GET ${healthPath} ${within}`)
    }
    const { cause, reason } = this.#options.endpoint.whyAbsent(within)
    return process.error(cause, reason)
  }
}
