/** One command of `fnd exec` or `fnd enter`, from its start until its processes are gone. */

import { constants } from 'node:os'
import { FndError } from '../../base/errors.ts'
import { asFndError, every, unitOfRoute } from '../../base/faults.ts'
import type { LineWriter } from '../../base/streams/json-lines.ts'
import { systemClock } from '../../base/time/clock.ts'
import { withTimeout } from '../../base/time/wait.ts'
import type { Exit } from '../../exec/driver.ts'
import { lastGraceMsMax } from '../../exec/instances/stops.ts'
import type { OutputReceiver } from '../../exec/process/child.ts'
import type { CommandInput, WindowSize } from '../../exec/process/stdio.ts'
import { isSystemError } from '../../linux/errors.ts'
import { fnSettings, stopTimeoutMsOf } from '../../model/settings/settings.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { ExecEvent, ExecInput } from '../../wire/exec.ts'
import type { CommandResult, ProcessesDeps, StartedCommand } from '../types.ts'
import type { Launch } from './launch.ts'
import type { Pace } from './pace.ts'

export interface CommandDeps extends Omit<ProcessesDeps, 'log' | 'commandGate'> {
  readonly pace: Pace
}

export interface CommandPlan {
  readonly launch: Launch
  /** Whether a command that has failed could run in the service's container instead. */
  readonly canEnter?: () => Promise<boolean>
}

/** How long a request waits for the command to read earlier input. */
export const inputWaitMs = 5000
/** A caller that sends no request for this long has vanished. */
const silenceMsMax = 60_000
const checkMs = 1000
/** As in a shell, this exit code means that the program was not found. */
const notFoundCode = 127
const signalBase = 128

export class OneOffCommand {
  readonly route: FnRoute
  readonly #deps: CommandDeps
  readonly #writer: LineWriter<ExecEvent>
  /** Resolves with the reason for which fnd stops the command. */
  readonly #stopped = Promise.withResolvers<string>()
  readonly #finished = Promise.withResolvers<void>()
  /** Set while output waits for the caller. */
  #drained: PromiseWithResolvers<void> | undefined
  #isEnding = false
  readonly #stopping = new AbortController()
  #stdio: CommandInput | undefined
  #size: WindowSize | undefined
  #inputBytes = 0
  /** Set until the command has room for all input that was accepted. */
  #writing: Promise<void> | undefined
  #lastRequestMs = performance.now()

  constructor(deps: CommandDeps, route: FnRoute, writer: LineWriter<ExecEvent>) {
    this.#deps = deps
    this.route = route
    this.#writer = writer
    writer.onDrain = () => {
      this.#drained?.resolve()
      this.#drained = undefined
    }
    writer.signal.addEventListener('abort', () => void this.stop('its caller is gone'))
  }

  /** Reports every failure as an event. */
  async run(id: string, { launch, canEnter }: CommandPlan): Promise<void> {
    try {
      using resources = new DisposableStack()
      const command = await this.#start(launch, resources)
      this.#stdio = command.input
      this.#writer.write({ event: 'started', id })
      this.#lastRequestMs = performance.now()
      resources.use(every(systemClock, 'checking a one-off command', checkMs, () => this.#check()))
      const result = await Promise.race([command.ended, this.#stopped.promise])
      this.#endBackpressure()
      if (typeof result !== 'string') return await this.#report(result, canEnter)
      this.#writer.write({ event: 'failed', message: `the command was stopped: ${result}` })
      const graceMs = stopTimeoutMsOf(fnSettings(this.route.fn.annotations))
      await command.stop(Math.min(graceMs, lastGraceMsMax))
    } catch (cause) {
      this.#reportFailedStart(cause)
    } finally {
      this.#finished.resolve()
    }
  }

  async #start(launch: Launch, resources: DisposableStack): Promise<StartedCommand> {
    const { signal } = this.#stopping
    try {
      return await launch({
        signal,
        resources,
        onOutput: this.#onOutput,
        onWait: line => this.#note(line),
        onExiting: () => this.#endBackpressure(),
      })
    } catch (cause) {
      if (!(cause instanceof FndError) || !signal.aborted) throw cause
      throw new FndError(cause.code, { detail: await this.#stopped.promise })
    }
  }

  #reportFailedStart(cause: unknown): void {
    const error = isSystemError(cause)
      ? new FndError('init-failed', { detail: cause.message })
      : asFndError(cause, unitOfRoute('one-off command', this.route))
    const message = `the command could not start: ${error.detail ?? error.message}`
    if (error.code !== 'enter-no-program') return this.#writer.write({ event: 'failed', message })
    this.#note(`fnd: ${message}\n`)
    this.#writer.write({ event: 'exit', code: notFoundCode, out_of_memory: false })
  }

  /** Accepts the data if it is next and the earlier data is written. Returns the new offset. */
  async receive({ offset, data = '', end, terminal }: ExecInput): Promise<number> {
    const stdio = this.#stdio
    const bytes = Buffer.from(data, 'base64')
    this.#lastRequestMs = performance.now()
    // Each request of a terminal has its size, and a container's is set by a request to Docker.
    if (stdio !== undefined && terminal !== undefined && !Bun.deepEquals(terminal, this.#size)) {
      this.#size = terminal
      stdio.resize(terminal)
    }
    if (bytes.length > 0 && this.#writing !== undefined) {
      await withTimeout(systemClock, this.#writing, inputWaitMs)
    }
    if (offset === this.#inputBytes && this.#writing === undefined) {
      this.#inputBytes += bytes.length
      this.#writing = stdio?.write(bytes).then(() => {
        this.#writing = undefined
      })
    }
    if (end === true && offset + bytes.length === this.#inputBytes) {
      void Promise.resolve(this.#writing).then(() => stdio?.end())
    }
    await this.#deps.pace.after(bytes.length)
    return this.#inputBytes
  }

  /** Resolves when its processes are gone. */
  stop(reason: string): Promise<void> {
    this.#stopping.abort()
    this.#stopped.resolve(reason)
    return this.#finished.promise
  }

  readonly #onOutput: OutputReceiver = async (event, chunk) => {
    if (!this.#stopping.signal.aborted) this.#writer.write({ event, data: chunk.toBase64() })
    await this.#deps.pace.after(chunk.length)
    if (!this.#writer.isBacklogged || this.#isEnding) return
    this.#drained ??= Promise.withResolvers()
    await this.#drained.promise
  }

  #endBackpressure(): void {
    this.#isEnding = true
    this.#drained?.resolve()
  }

  #note(line: string): void {
    this.#writer.write({ event: 'stderr', data: Buffer.from(line).toBase64() })
  }

  async #report(result: CommandResult, canEnter: CommandPlan['canEnter']): Promise<void> {
    const fail = (reason: string): void =>
      this.#writer.write({ event: 'failed', message: `the command was stopped: ${reason}` })
    if ('cutOff' in result) return fail(result.cutOff)
    const { exit, stopReason } = result
    if (exit.nodeMemory !== undefined) return fail(exit.nodeMemory)
    if (stopReason !== undefined)
      this.#note(`fnd: the command was stopped, because ${stopReason}\n`)
    const code = exitCodeOf(exit)
    const hasFailedItself = code > 0 && !isSignalCode(code) && stopReason === undefined
    const hint = hasFailedItself && (await canEnter?.()) ? { can_enter: true } : {}
    this.#writer.write({ event: 'exit', code, out_of_memory: exit.outOfMemory, ...hint })
  }

  #check(): void {
    if (this.#deps.cluster.store.routes.fnById(this.route.fn.id) === undefined) {
      void this.stop('its service or function was deleted')
    } else if (performance.now() - this.#lastRequestMs > silenceMsMax) {
      void this.stop(`its caller sent nothing for ${silenceMsMax / 1000} s`)
    }
  }
}

/** Like a shell, it reports a signal as 128 plus its number. */
function exitCodeOf({ code, signal }: Exit): number {
  const number = constants.signals[signal as NodeJS.Signals] ?? Number(signal?.split(' ')[1])
  return code ?? signalBase + number
}

function isSignalCode(code: number): boolean {
  return code > signalBase && code <= signalBase + 64
}
