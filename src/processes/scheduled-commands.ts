/**
 * Runs the commands of schedules on this node. The queue decides where and when, and records the
 * result. Each runs like `fnd exec` or `fnd enter`, but without input, and with its output in the
 * log.
 */

import { FndError } from '../base/errors.ts'
import { countOf } from '../base/format.ts'
import { systemClock } from '../base/time/clock.ts'
import { abortOf, pollUntil } from '../base/time/wait.ts'
import { nodeMemoryReason } from '../exec/calls/interruption.ts'
import type { ServiceContainer } from '../exec/docker/enter/service-container.ts'
import { exitText, type FnSpec } from '../exec/driver.ts'
import { lastGraceMsMax } from '../exec/instances/stops.ts'
import type { Reservation } from '../exec/memory/node-memory.ts'
import type { OutputReceiver } from '../exec/process/child.ts'
import type { StartLogs } from '../exec/start/steps.ts'
import { served } from '../model/deploys/rollout.ts'
import { stopTimeoutMsOf } from '../model/settings/settings.ts'
import { hasVolume } from '../model/volumes/volume-settings.ts'
import type { CommandEnd, CommandRun } from '../queue/schedules/command-run.ts'
import type { FnRoute } from '../store/state/state.ts'
import { moveWaitMsMax } from './moves/command-gate.ts'
import { checkCommandCount, requireCommandCode, reserveForCommand } from './one-off/admission.ts'
import { withPipefail } from './pipefail.ts'
import type { CommandResult, ProcessesDeps, StartedCommand } from './types.ts'

interface Deps extends Pick<ProcessesDeps, 'cluster' | 'exec' | 'commandGate' | 'isDraining'> {
  readonly logs: StartLogs
}

interface LoggedCommand extends StartedCommand {
  /** Adds a line of fnd's own to its output. */
  note(text: string): void
}

/** What `run` has prepared for a start. `resources` lasts as long as the run. */
interface Start {
  readonly run: CommandRun
  readonly spec: FnSpec
  readonly signal: AbortSignal
  readonly resources: DisposableStack
}

interface Running {
  readonly route: FnRoute
  readonly callId: string
  /** Aborted with the `CommandEnd` that its call gets. */
  readonly stopping: AbortController
}

const pollMs = 100
/** Until then, a run for which this node has no room or container is offered to the nodes again. */
const roomWaitMs = 600_000

export class ScheduledCommands {
  readonly #deps: Deps
  readonly #running = new Set<Running>()
  /** The functions whose volume a release command needs, once for each such command. */
  readonly #heldBack: string[] = []
  #isClosed = false

  constructor(deps: Deps) {
    this.#deps = deps
    deps.cluster.store.routes.onChange(({ fnId, after }) => {
      if (after !== undefined) return
      for (const one of this.#running)
        if (one.route.fn.id === fnId) one.stopping.abort({ error: 'The service was deleted' })
    })
  }

  /** Undefined if it has not begun. Rejects with `FndError` if it cannot start. */
  async run(run: CommandRun): Promise<CommandEnd | undefined> {
    const { cluster, exec, commandGate } = this.#deps
    const routeNow = () => cluster.store.routes.fnById(run.fnId)
    const first = routeNow()
    if (first === undefined) throw new FndError('fn-not-found')
    await requireCommandCode(cluster, served(first))
    const target = run.enters ? await this.#findContainer(first, run) : undefined
    if (run.enters && target === undefined) return undefined
    if (routeNow() !== first || !this.#mayStart(first)) return undefined
    const mayWait = Date.now() - run.dueMs < moveWaitMsMax
    if (mayWait && commandGate.isClosed(first.app.name, 'schedule')) return undefined
    const spec = exec.specs.of(first)
    using resources = new DisposableStack()
    const others = Array.from(this.#running, one => one.route)
    const place = target
      ? (checkCommandCount(first, others) ?? target)
      : reserveForCommand(exec, first, others)
    if (place instanceof FndError) return failIfOverdue(run, place)
    if (!('container' in place)) resources.use(place)
    if (!run.tryStart()) return undefined
    const running = { route: first, callId: run.callId, stopping: new AbortController() }
    resources.use(this.#track(running, run))
    const { signal } = running.stopping
    resources.use(commandGate.add({ app: first.app.name, fn: first.fn.name, callId: run.callId }))
    const start = { run, spec, signal, resources }
    try {
      const command = await ('container' in place
        ? this.#startInside(start, place)
        : this.#startNew(start, place))
      return await this.#supervise(command, spec, signal)
    } catch (cause) {
      if (cause instanceof FndError && signal.aborted) return signal.reason
      throw cause
    }
  }

  /** Undefined while the container is on another node, which then gets the run, or is not ready. */
  async #findContainer(route: FnRoute, run: CommandRun): Promise<ServiceContainer | undefined> {
    const containers = await import('./enter/containers.ts')
    const refusal = containers.refusalOf(route)
    if (refusal !== undefined) throw refusal
    const here = await containers.findHere(this.#deps, route)
    if (here?.isReady) return here.found
    const { best, missing } = await containers.locate(this.#deps, { fnId: route.fn.id })
    if (best === undefined) containers.startIfIdle(this.#deps, route)
    return best?.isReady
      ? undefined
      : failIfOverdue(run, containers.notRunningError(route, missing))
  }

  async #startNew({ run, spec, signal }: Start, reservation: Reservation): Promise<LoggedCommand> {
    const { starter, newId } = this.#deps.exec
    const { callId, command, env } = run
    const process = await starter.startCommand(
      { spec, purpose: 'schedule', process: 'command', id: newId(), signal, reservation, callId },
      { env, oneOff: { line: withPipefail(command) } },
    )
    process.note(`running ${command}`)
    return {
      ended: process.exited.then(exit => ({ exit, stopReason: process.sandboxed.stopReason })),
      stop: graceMs => process.stop(graceMs),
      note: text => process.note(text),
    }
  }

  async #startInside(start: Start, target: ServiceContainer): Promise<LoggedCommand> {
    const { run, spec, signal, resources } = start
    const { exec, logs } = this.#deps
    const { runInside, wordsOfLine } = await import('./enter/run.ts')
    const id = exec.newId()
    resources.use(logs.open(id, { ...spec, purpose: 'schedule', process: 'command' }, run.callId))
    const onOutput: OutputReceiver = (stream, chunk) => exec.output.output(id, stream, chunk)
    const note = (text: string): void => void onOutput('stderr', Buffer.from(`fnd: ${text}\n`))
    note(`running ${run.command}`)
    const command = await runInside(this.#deps, target, {
      words: wordsOfLine(run.command),
      env: run.env,
      hasInput: false,
      awaitsBackground: true,
      signal,
      onOutput,
    })
    return { ...command, note }
  }

  /** The call of a command that is running for this function. */
  callOf(fnId: string): string | undefined {
    return this.#running.values().find(({ route }) => route.fn.id === fnId)?.callId
  }

  /** Starts no command of the function until the result is disposed of. */
  holdBack(fnId: string): Disposable {
    this.#heldBack.push(fnId)
    return { [Symbol.dispose]: () => void this.#heldBack.splice(this.#heldBack.indexOf(fnId), 1) }
  }

  /** For a node that stops. What has not finished in time runs again later, or elsewhere. */
  async drain(timeoutMs: number): Promise<void> {
    this.#isClosed = true
    const isIdle = () => this.#running.size === 0
    await pollUntil(systemClock, isIdle, { pollMs, timeoutMs })
    for (const { stopping } of this.#running) stopping.abort(interrupted('its node is stopping'))
    await pollUntil(systemClock, isIdle, { pollMs, timeoutMs: 2 * lastGraceMsMax })
  }

  /** A change that needs the volume waits for the running commands, so no new one may start. */
  #mayStart(route: FnRoute): boolean {
    if (this.#isClosed || this.#heldBack.includes(route.fn.id)) return false
    const isChanging = route.rollout !== undefined && route.rollout.failure === undefined
    return !(isChanging && hasVolume(route))
  }

  #track(running: Running, { signal, timeoutMs }: CommandRun): Disposable {
    const { stopping } = running
    const tracked = new DisposableStack()
    this.#running.add(running)
    tracked.defer(() => this.#running.delete(running))
    const limit = countOf(timeoutMs / 1000, 'second')
    const timedOut = { error: `The command ran for more than ${limit}; raise --async-timeout` }
    tracked.defer(systemClock.after(timeoutMs, () => stopping.abort(timedOut)))
    signal.addEventListener('abort', () => stopping.abort({ error: 'The call was cancelled' }))
    return tracked
  }

  async #supervise(command: LoggedCommand, spec: FnSpec, signal: AbortSignal): Promise<CommandEnd> {
    const result = await Promise.race([command.ended, abortOf(signal)])
    if (result !== undefined) {
      const end = endOf(result)
      if (end.error !== '') command.note(lowerFirst(end.error))
      return end
    }
    const end: CommandEnd = signal.reason
    command.note(`stopping the command: ${lowerFirst(end.error)}`)
    const graceMs = stopTimeoutMsOf(spec)
    await command.stop(this.#isClosed ? Math.min(graceMs, lastGraceMsMax) : graceMs)
    return end
  }
}

/** Returns undefined while the run may still be offered again. */
function failIfOverdue({ dueMs }: CommandRun, refusal: FndError): undefined {
  if (Date.now() - dueMs >= roomWaitMs) throw refusal
  return undefined
}

export function endOf(result: CommandResult): CommandEnd {
  if ('cutOff' in result) {
    const { cutOff, isPlanned } = result
    return isPlanned ? interrupted(cutOff) : { error: `The command was cut off, because ${cutOff}` }
  }
  const { exit, stopReason } = result
  if (exit.nodeMemory !== undefined) return interrupted(nodeMemoryReason)
  // The command may exit with 0 on its stop signal, although its work is not done.
  if (stopReason !== undefined) return interrupted(stopReason)
  if (exit.outOfMemory) return { error: 'The command ran out of memory; raise --memory' }
  return { error: exit.code === 0 ? '' : `The command ended with ${exitText(exit)}` }
}

function interrupted(interruption: string): CommandEnd {
  return { error: `The command was interrupted, because ${interruption}`, interruption }
}

function lowerFirst(text: string): string {
  return text.charAt(0).toLowerCase() + text.slice(1)
}
