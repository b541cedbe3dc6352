/**
 * Runs the commands of schedules on this node. The queue decides where and when, and records the
 * result. Each runs like `fnd exec`, but without input, and with its output in the log.
 */

import { FndError } from '../base/errors.ts'
import { countOf } from '../base/format.ts'
import { systemClock } from '../base/time/clock.ts'
import { pollUntil } from '../base/time/wait.ts'
import { nodeMemoryReason } from '../exec/calls/interruption.ts'
import { type Exit, exitText, type FnSpec } from '../exec/driver.ts'
import { lastGraceMsMax } from '../exec/instances/stops.ts'
import type { ServiceProcess } from '../exec/service/service-process.ts'
import { served } from '../model/deploys/rollout.ts'
import { stopTimeoutMsOf } from '../model/settings.ts'
import { hasVolume } from '../model/volume-settings.ts'
import type { CommandEnd, CommandRun } from '../queue/schedules/command-run.ts'
import type { FnRoute } from '../store/state/state.ts'
import { moveWaitMsMax } from './moves/command-gate.ts'
import { requireCommandCode, reserveForCommand } from './one-off/admission.ts'
import type { ProcessesDeps } from './types.ts'

type Deps = Pick<ProcessesDeps, 'cluster' | 'exec' | 'commandGate'>

interface Running {
  readonly route: FnRoute
  readonly callId: string
  /** Aborted with the `CommandEnd` that its call gets. */
  readonly stopping: AbortController
}

const pollMs = 100
/** Until then, a run for which this node has no room is offered to the nodes again. */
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
    if (routeNow() !== first || !this.#mayStart(first)) return undefined
    const mayWait = Date.now() - run.dueMs < moveWaitMsMax
    if (mayWait && commandGate.isClosed(first.app.name, 'schedule')) return undefined
    const spec = exec.specs.of(first)
    using reservation = this.#reserve(first, run)
    if (reservation === undefined || !run.tryStart()) return undefined
    const running = { route: first, callId: run.callId, stopping: new AbortController() }
    using _tracked = this.#track(running, run)
    const { signal } = running.stopping
    const { callId, command: line, env } = run
    using _command = commandGate.add({ app: first.app.name, fn: first.fn.name, callId })
    try {
      const process = await exec.starter.startCommand(
        {
          spec,
          purpose: 'schedule',
          process: 'command',
          id: exec.newId(),
          signal,
          reservation,
          callId,
        },
        { env, oneOff: { line } },
      )
      process.note(`running ${line}`)
      return await this.#supervise(process, spec, signal)
    } catch (cause) {
      if (cause instanceof FndError && signal.aborted) return signal.reason
      throw cause
    }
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

  /** A change that needs the volume waits for the running commands, and so must get its turn. */
  #mayStart(route: FnRoute): boolean {
    if (this.#isClosed || this.#heldBack.includes(route.fn.id)) return false
    const isChanging = route.rollout !== undefined && route.rollout.failure === undefined
    return !(isChanging && hasVolume(route))
  }

  #reserve(route: FnRoute, { dueMs }: CommandRun) {
    const others = Array.from(this.#running, one => one.route)
    const result = reserveForCommand(this.#deps.exec, route, others)
    if (!(result instanceof FndError)) return result
    if (Date.now() - dueMs < roomWaitMs) return undefined
    throw result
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

  async #supervise(process: ServiceProcess, spec: FnSpec, signal: AbortSignal) {
    const stopped = Promise.withResolvers<undefined>()
    if (signal.aborted) stopped.resolve(undefined)
    signal.addEventListener('abort', () => stopped.resolve(undefined))
    const exit = await Promise.race([process.exited, stopped.promise])
    if (exit !== undefined) {
      const end = endOf(exit, process.sandboxed.stopReason)
      if (end.error !== '') process.note(lowerFirst(end.error))
      return end
    }
    const end: CommandEnd = signal.reason
    process.note(`stopping the command: ${lowerFirst(end.error)}`)
    const graceMs = stopTimeoutMsOf(spec)
    await process.stop(this.#isClosed ? Math.min(graceMs, lastGraceMsMax) : graceMs)
    return end
  }
}

function endOf(exit: Exit, stopReason: string | undefined): CommandEnd {
  if (exit.nodeMemory !== undefined) return interrupted(nodeMemoryReason)
  // It may exit with 0 on its stop signal, although its work is not done.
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
