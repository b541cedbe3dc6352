/** Keeps the processes running that were assigned to this node, each in its current version. */

import { FndError } from '../base/errors.ts'
import type { TimerClock } from '../base/time/clock.ts'
import { withTimeout } from '../base/time/wait.ts'
import { exitText } from '../exec/driver.ts'
import { lastGraceMsMax } from '../exec/instances/stops.ts'
import type { Reservation } from '../exec/memory/node-memory.ts'
import { readIfRunning } from '../exec/process/sandboxed-process.ts'
import type { ServiceProcess } from '../exec/service/service-process.ts'
import { CrashTracker, stableMs } from '../exec/start/crashes.ts'
import { RestartTracker } from '../exec/start/restarts.ts'
import { keyOf, type ProcessId } from '../lb/process-assignment.ts'
import { workersRouteOf } from '../model/deploys/rollout.ts'
import { processTypeOf } from '../model/services/process-name.ts'
import { isStopped } from '../model/services/stopped.ts'
import { fnSettings, stopTimeoutMsOf } from '../model/settings/settings.ts'
import { hasVolume } from '../model/volumes/volume-settings.ts'
import { type WorkerReport, workerTrialMs } from '../rollout/workers.ts'
import type { ProcessReport } from './reports.ts'
import type { Formation, ProcessesDeps } from './types.ts'

/** How a process ended by itself, or why it could not start. */
interface End {
  readonly reason: string
  readonly output: string
  readonly isFailure: boolean
}

interface Supervised {
  readonly report: ProcessReport
  /** The key of the spec that it runs. */
  version: string | undefined
  /** The function's version in the present or the last run, for the log. */
  versionNumber?: number | undefined
  /** The crashes of the process's version. */
  crashes: CrashTracker
  restarts: RestartTracker
  /** The present run has lasted long enough for a rollout. */
  hasStarted: boolean
  /** The last run of this version, if it ended early. */
  earlyEnd?: (End & { readonly ranMs: number }) | undefined
  startedMs: number
  isRemoved: boolean
  reservation?: Reservation
  /** The present or the last run. */
  process?: ServiceProcess
  /** Ends the current run or backoff. */
  interrupt: () => void
}

const startCheckMs = 500

function isWanted({ route, counts }: Formation, name: string): boolean {
  if (isStopped(route.fn)) return false
  const [type = '', number] = name.split('.')
  return Number(number) <= (counts.get(type) ?? 0)
}

function reportOf(one: Supervised, nowMs: number): ProcessReport {
  const upMs = one.report.state === 'running' ? nowMs - one.startedMs : undefined
  const series = one.crashes.current(upMs === undefined ? [] : [upMs], nowMs)
  const failingMs = series && nowMs - series.firstMs
  return { ...one.report, crashes: series?.count ?? 0, upMs, failingMs, hasStarted: one.hasStarted }
}

export class Supervisor {
  readonly #deps: ProcessesDeps
  readonly #clock: TimerClock
  readonly #formations: ReadonlyMap<string, Formation>
  readonly #all = new Map<string, Supervised>()
  readonly #stopping = new Set<ServiceProcess>()
  readonly #loops = new Set<Promise<void>>()

  constructor(deps: ProcessesDeps, formations: ReadonlyMap<string, Formation>) {
    this.#deps = deps
    this.#clock = deps.cluster.clock
    this.#formations = formations
  }

  list(): ProcessReport[] {
    const nowMs = this.#clock.monotonicMs()
    return Array.from(this.#all.values(), one => reportOf(one, nowMs))
  }

  memoryBytesOf(fnId: string): number[] {
    return [...this.#all.values()].flatMap(({ report, process }) => {
      if (report.fnId !== fnId || process === undefined) return []
      const { sandboxed } = process
      return readIfRunning(sandboxed, () => sandboxed.memoryBytes()) ?? []
    })
  }

  /** Whether the process has started in the version that it should run. */
  workerReportOf(id: ProcessId): WorkerReport | undefined {
    const { name } = id
    const one = this.#all.get(keyOf(id))
    const formation = this.#formations.get(id.fnId)
    if (one === undefined || formation === undefined) return undefined
    if (one.report.state === 'stopping' || one.version !== this.#versionOf(formation)) {
      return { name, state: 'starting' }
    }
    const end = one.earlyEnd
    if (end?.isFailure && !one.hasStarted) {
      return {
        name,
        state: 'failed',
        reason: `${name} ended with ${end.reason}`,
        output: end.output,
      }
    }
    return { name, state: end !== undefined || one.hasStarted ? 'started' : 'starting' }
  }

  start({ fnId, name }: ProcessId): void {
    const key = keyOf({ fnId, name })
    if (this.#all.has(key)) return
    const one: Supervised = {
      report: { fnId, name, state: 'starting', pid: null, restarts: 0, lastExit: null },
      version: undefined,
      crashes: new CrashTracker(),
      restarts: new RestartTracker('worker'),
      hasStarted: false,
      startedMs: 0,
      isRemoved: false,
      interrupt: () => undefined,
    }
    this.#all.set(key, one)
    const loop: Promise<void> = this.#supervise(one).finally(() => {
      this.#all.delete(key)
      this.#loops.delete(loop)
    })
    this.#loops.add(loop)
  }

  stop(id: ProcessId): void {
    const one = this.#all.get(keyOf(id))
    if (one === undefined) return
    one.isRemoved = true
    one.report.state = 'stopping'
    one.interrupt()
  }

  /** Stops the processes that are no longer wanted, and replaces those of an older version. */
  reconcile(): void {
    for (const one of this.#all.values()) {
      const formation = this.#formationOf(one.report)
      if (formation === undefined) this.stop(one.report)
      else if ((this.#versionOf(formation) ?? one.version) !== one.version) one.interrupt()
    }
  }

  async close(graceMs = lastGraceMsMax): Promise<void> {
    for (const { report } of this.#all.values()) this.stop(report)
    await withTimeout(this.#clock, Promise.all(this.#loops), graceMs)
    for (const process of this.#stopping) void process.stop(0)
    await Promise.all(this.#loops)
  }

  /** Undefined if the process must not run here. */
  #formationOf({ fnId, name }: ProcessId): Formation | undefined {
    const formation = this.#deps.isDraining() ? undefined : this.#formations.get(fnId)
    const { volumes, specs } = this.#deps.exec
    if (formation && hasVolume(formation.route) && !volumes.admits(specs.of(formation.route)))
      return undefined
    return formation && isWanted(formation, name) ? formation : undefined
  }

  /** Undefined while the code of a newer version is being fetched. */
  #versionOf({ route }: Formation): string | undefined {
    const { cluster, exec } = this.#deps
    const stored = cluster.store.routes.fnById(route.fn.id)
    const current = stored && workersRouteOf(stored)
    return current && exec.specs.isLocal(current) ? exec.specs.of(current).key : undefined
  }

  /** Ends when the process is removed or does not fit. The leader then assigns it anew. */
  async #supervise(one: Supervised): Promise<void> {
    const current = () => (one.isRemoved ? undefined : this.#formationOf(one.report))
    for (let formation = current(); formation !== undefined;) {
      const { memoryMb } = formation.route.fn
      const { runner, specs, docker } = this.#deps.exec
      const type = processTypeOf(one.report.name)
      const spec = specs.of(formation.route)
      // A container that has outlived fnd has its memory already.
      const isAdmitted = docker.driver.survivors.hasProcess(spec, one.report.name)
      using reservation = runner.memory.reserve(spec, type, { isAdmitted })
      if (reservation === undefined) return
      one.reservation = reservation
      // The memory stays reserved between runs, so that no instance takes it.
      for (
        ;
        formation?.route.fn.memoryMb === memoryMb && !reservation.isRevoked;
        formation = current()
      ) {
        await this.#runOnce(one, formation)
      }
    }
  }

  async #runOnce(one: Supervised, formation: Formation): Promise<void> {
    const { report } = one
    const { app, fn } = formation.route
    const { promise: interrupted, resolve } = Promise.withResolvers<undefined>()
    const version = this.#versionOf(formation)
    if (version !== one.version) {
      one.crashes = new CrashTracker()
      one.restarts = new RestartTracker('worker')
      one.earlyEnd = undefined
    }
    one.version = version
    one.interrupt = () => resolve(undefined)
    one.startedMs = this.#clock.monotonicMs()
    const end = await this.#run(one, formation, interrupted)
    report.pid = null
    if (end === undefined || this.#formationOf(report) === undefined) return
    const { reason } = end
    const ranMs = this.#clock.monotonicMs() - one.startedMs
    one.earlyEnd = ranMs < stableMs ? { ...end, ranMs } : undefined
    one.crashes.record({ ...end, ranMs }, this.#clock.monotonicMs())
    Object.assign(report, { state: 'backoff', lastExit: reason, restarts: report.restarts + 1 })
    const delayMs = one.restarts.recordExit(ranMs, this.#clock.monotonicMs())
    const text = `${report.name} ended with ${reason}; restarting it in ${delayMs / 1000} s`
    this.#deps.log.warn({ app: app.name, fn: fn.name, fn_id: fn.id }, text)
    this.#note(one, text)
    await withTimeout(this.#clock, interrupted, delayMs)
  }

  /** Returns why the process ended, or undefined if fnd stopped it. */
  async #run(
    one: Supervised,
    { route }: Formation,
    interrupted: Promise<undefined>,
  ): Promise<End | undefined> {
    const { report } = one
    report.state = 'starting'
    const { exec } = this.#deps
    const starting = new AbortController()
    void interrupted.then(() => starting.abort())
    try {
      const spec = exec.specs.of(route)
      one.versionNumber = spec.version
      const process = await exec.starter.startCommand({
        spec,
        purpose: 'worker',
        process: report.name,
        id: exec.newId(),
        signal: starting.signal,
        reservation: one.reservation,
        onPrepared: () => {
          if (exec.docker.driver.survivors.hasProcess(spec, report.name)) return
          this.#note(one, `starting ${report.name}`)
        },
      })
      one.startedMs = this.#clock.monotonicMs()
      one.process = process
      Object.assign(report, { state: 'running', pid: process.pid })
      using _ = this.#watchStart(one, process)
      const exit = await Promise.race([process.exited, interrupted])
      const { stopReason } = process.sandboxed
      if (exit !== undefined) {
        if (stopReason) this.#note(one, `stopped ${report.name}, because ${stopReason}`)
        return { reason: exitText(exit), output: process.output(), isFailure: exit.code !== 0 }
      }
      if (exec.staysRunning(spec, 'worker')) return undefined
      report.state = 'stopping'
      this.#note(one, `stopping ${report.name}, because ${this.#whyStopped(one)}`)
      const { fn } = this.#formations.get(report.fnId)?.route ?? route
      await this.#stopProcess(one, process, stopTimeoutMsOf(fnSettings(fn.annotations)))
      return undefined
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      if (starting.signal.aborted) return undefined
      const { reason = error.detail ?? error.message, output = '' } = error.failure ?? {}
      return { reason, output, isFailure: true }
    }
  }

  /** Counts checks instead of time, because an exit is noticed late while the node is stalled. */
  #watchStart(one: Supervised, process: ServiceProcess): Disposable {
    // After a failure, it must get well past the point at which it failed.
    let leftMs = workerTrialMs + (one.earlyEnd?.ranMs ?? 0)
    const check = (): void => {
      leftMs -= startCheckMs
      if (leftMs > 0) cancel = this.#clock.after(startCheckMs, check)
      else one.hasStarted = !process.sandboxed.child.hasExited
    }
    let cancel = this.#clock.after(startCheckMs, check)
    return {
      [Symbol.dispose]() {
        cancel()
        one.hasStarted = false
      },
    }
  }

  async #stopProcess(one: Supervised, process: ServiceProcess, graceMs: number): Promise<void> {
    const signalledMs = this.#clock.monotonicMs()
    this.#stopping.add(process)
    await process.stop(graceMs)
    this.#stopping.delete(process)
    const tookMs = this.#clock.monotonicMs() - signalledMs
    // A shell may exit at once, and leave its children to be killed.
    const wasKilled = tookMs >= graceMs || (await process.exited).signal === 'SIGKILL'
    if (!wasKilled) return
    const advice =
      tookMs < graceMs && this.#deps.isDraining()
        ? 'fnd is stopping, and FND_DRAIN_TIMEOUT has passed'
        : 'raise --stop-timeout if it needs longer'
    this.#note(
      one,
      `killed ${one.report.name} ${Math.round(tookMs / 1000)} s after SIGTERM; ${advice}`,
    )
  }

  #whyStopped({ report, version }: Supervised): string {
    const formation = this.#formations.get(report.fnId)
    if (this.#deps.isDraining()) return 'its node is drained or stopping'
    if (formation === undefined || !isWanted(formation, report.name)) {
      return 'it was stopped, scaled down or removed'
    }
    if (this.#versionOf(formation) !== version) return 'its service was changed or restarted'
    if (this.#formationOf(report) !== undefined) return 'it also runs on another node'
    return this.#deps.exec.volumes.whyClosed(formation.route) ?? 'its volume is unavailable'
  }

  /** Adds a line to the function's log. */
  #note({ report, versionNumber }: Supervised, text: string): void {
    const { fnId, name } = report
    const { output, logSourceOf } = this.#deps.exec
    const source = logSourceOf(fnId)
    if (source === undefined) return
    const id = `supervisor ${fnId}`
    output.open(id, { ...source, process: name, version: versionNumber })
    output.note(id, text)
    output.close(id)
  }
}
