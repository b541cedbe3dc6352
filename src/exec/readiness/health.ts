/** Runs a service's health command: often during its start, and at its interval afterwards. */
import { setTimeout as sleep } from 'node:timers/promises'
import { contain } from '../../base/faults.ts'
import { notPassedText } from '../../model/services/state.ts'
import type { Instance } from '../driver.ts'
import { FailedChecks } from './failed-checks.ts'
import { alive, type CheckOwner, livenessAfter } from './liveness.ts'
import { findMissingProgram } from './missing-program.ts'
import type { StartProgress } from './progress.ts'
import type { StartWait } from './start-wait.ts'

export interface HealthCheck {
  /** The name of the check in messages. */
  readonly name: string
  readonly command: readonly string[]
  readonly intervalMs: number
  readonly timeoutMs: number
  readonly retries: number
  /**
   * The check may be meant for another program, so it counts only if it passes during the start.
   */
  readonly isOptional: boolean
}

export interface HealthResult {
  /** `silent`: it timed out. `unknown`: the container was frozen, or the daemon was at fault. */
  readonly kind: 'passed' | 'failed' | 'silent' | 'unknown'
  readonly reason: string
  readonly output: string
}

export interface HealthDeps {
  run(command: readonly string[], timeoutMs: number, signal: AbortSignal): Promise<HealthResult>
  readonly wait: StartWait
  readonly progress: StartProgress | undefined
  readonly owner?: CheckOwner | undefined
  /** Whether the container may yet create a program that it lacks. */
  mayStillInstall(): boolean
  listensOnAnyPort(): Promise<boolean>
}

const startPauseMs = { min: 250, max: 2000 }
/** A run just before the deadline still gets this long. */
const lastRunMs = 5000
const optionalWaitMsMax = 30_000

export class Health {
  readonly #check: HealthCheck
  readonly #deps: HealthDeps
  readonly #wait: StartWait
  #isDropped = false
  #isExecutable = false

  constructor(check: HealthCheck, deps: HealthDeps) {
    this.#check = check
    this.#deps = deps
    this.#wait = deps.wait
  }

  /** Rejects with `FndError`. */
  async waitUntilPassed(): Promise<void> {
    if (this.#isDropped) return
    const { name, isOptional } = this.#check
    const { process, within } = this.#wait
    const { kind, reason, output, missing } = await this.#repeat()
    if (kind === 'passed') return
    this.#noteOutput(output)
    const problem =
      missing === undefined
        ? `${notPassedText} ${within}: ${reason}`
        : `cannot be executed: ${missing} is missing from the container, or is not executable`
    if (!isOptional) throw process.error('unhealthy', `${name} ${problem}`)
    this.#isDropped = true
    process.note(
      `ignoring ${name}, which does not pass with this command (${reason}); ` +
        'to start without this wait, set health_command: []',
    )
  }

  async #repeat(): Promise<HealthResult & { readonly missing?: string }> {
    const { name, command, timeoutMs, isOptional } = this.#check
    const { run, progress } = this.#deps
    const wait = this.#wait
    const startMs = performance.now()
    const limitMs = isOptional ? Math.min(optionalWaitMsMax, wait.leftMs / 2) : Infinity
    let failed: HealthResult | undefined
    progress?.waitFor({ what: `the first result of ${name}` })
    for (;;) {
      const runMs = performance.now()
      // Checked before the run, because a script may install the program and exit during the run.
      const isInstalled = !this.#deps.mayStillInstall()
      const result = await run(command, Math.min(timeoutMs, wait.leftMs + lastRunMs), wait.signal)
      if (result.kind === 'passed') return result
      progress?.waitFor({ what: `${name} to pass (${result.reason})`, output: result.output })
      const missing = isInstalled ? await this.#findMissingProgram(result) : undefined
      if (missing !== undefined) return { ...result, missing }
      await Bun.sleep(Math.min(startPauseMs.max, startPauseMs.min + (runMs - startMs) / 10))
      await wait.checkAlive()
      if (result.kind !== 'unknown') failed = result
      else wait.extend(performance.now() - runMs)
      if (wait.leftMs === 0 || performance.now() - startMs >= limitMs) return failed ?? result
    }
  }

  async #findMissingProgram(result: HealthResult): Promise<string | undefined> {
    if (this.#isExecutable) return undefined
    return findMissingProgram(this.#check.command, result.output, async command => {
      const lookUp = await this.#deps.run(command, lastRunMs, this.#wait.signal)
      this.#isExecutable = lookUp.kind === 'passed' && lookUp.output === ''
      return lookUp.output
    })
  }

  /** Wraps the instance, so that it is stopped with `graceMs` once it has become unhealthy. */
  watch(instance: Instance, graceMs: number): Instance {
    if (this.#isDropped) return instance
    const ended = new AbortController()
    let failedCheck: string | undefined
    contain({ operation: 'running a health command' }, async () => {
      const failed = await this.#waitUntilUnhealthy(instance, ended.signal)
      if (failed === undefined) return
      failedCheck = `${this.#check.name}: ${failed.reason}`
      this.#noteOutput(failed.output)
      this.#wait.process.note(`replacing the instance: ${failedCheck}`)
      await this.#deps.owner?.finishCalls()
      if (!ended.signal.aborted) await instance.stop(graceMs)
    })
    return {
      ...instance,
      exited: instance.exited.then(exit => {
        ended.abort()
        return failedCheck === undefined ? exit : { ...exit, failedCheck }
      }),
      stop(ms) {
        ended.abort()
        return instance.stop(ms)
      },
    }
  }

  async #waitUntilUnhealthy(
    instance: Instance,
    signal: AbortSignal,
  ): Promise<HealthResult | undefined> {
    const { name, intervalMs, timeoutMs, retries } = this.#check
    const { owner } = this.#deps
    const note = (text: string): void => this.#wait.process.note(text)
    const failed = new FailedChecks({ kind: 'command', owner, note })
    const pause = (): Promise<boolean> =>
      sleep(failed.intervalMsOf(intervalMs), true, { signal, ref: false }).catch(() => false)
    let liveness = alive
    while (await pause()) {
      await failed.beforeCheck()
      const startedMs = performance.now()
      const result = await this.#deps.run(this.#check.command, timeoutMs, signal)
      if (result.kind === 'unknown' || signal.aborted) continue
      const check = { outcome: result.kind, startedMs, endedMs: performance.now() }
      if (result.kind === 'passed') failed.recordPass(startedMs)
      else failed.recordFailure(check.endedMs)
      const before = liveness
      liveness = livenessAfter(before, { ...check, ...owner?.activity() })
      if (liveness.failures < retries || liveness.failures === before.failures) continue
      if (!(await failed.keeps(`${name}: ${result.reason}`, () => this.#stillServes(instance))))
        return signal.aborted ? undefined : result
      if (liveness.failures === retries) this.#noteOutput(result.output)
    }
    return undefined
  }

  /**
   * fnd cannot ask a server of another protocol whether it hangs. Such a server therefore stays
   * only if a new instance can start beside it.
   */
  async #stillServes(instance: Instance): Promise<boolean> {
    const { owner, listensOnAnyPort } = this.#deps
    return instance.stillServes?.() ?? (owner?.mayRunTwice() === true && listensOnAnyPort())
  }

  /**
   * The check's output may hold secrets, so it goes to the service's log, and not into a reason.
   */
  #noteOutput(output: string): void {
    if (output !== '') this.#wait.process.note(`${this.#check.name} printed: ${output}`)
  }
}
