/** One command of `fnd exec`, from its start until its processes are gone. */

import { constants } from 'node:os'
import { FndError } from '../../base/errors.ts'
import { asFndError, every, unitOfRoute } from '../../base/faults.ts'
import type { LineWriter } from '../../base/streams/json-lines.ts'
import { shellQuote } from '../../base/text.ts'
import { systemClock } from '../../base/time/clock.ts'
import { withTimeout } from '../../base/time/wait.ts'
import type { Exit } from '../../exec/driver.ts'
import { lastGraceMsMax } from '../../exec/instances/stops.ts'
import type { Reservation } from '../../exec/memory/node-memory.ts'
import type { OutputReceiver } from '../../exec/process/child.ts'
import { type CommandInput, Stdio } from '../../exec/process/stdio.ts'
import type { CommandOptions } from '../../exec/service/running.ts'
import type { ServiceProcess } from '../../exec/service/service-process.ts'
import type { StartRequest } from '../../exec/start/starter.ts'
import { isSystemError } from '../../linux/errors.ts'
import { fnSettings, stopTimeoutMsOf } from '../../model/settings.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { ExecEvent, ExecInput, ExecRequest } from '../../wire/exec.ts'
import type { ProcessesDeps } from '../types.ts'
import type { Pace } from './pace.ts'

export interface CommandDeps extends Omit<ProcessesDeps, 'log' | 'commandGate'> {
  readonly pace: Pace
}

/** How long a request waits for the command to read earlier input. */
export const inputWaitMs = 5000
/** A caller that sends no request for this long has vanished. */
const silenceMsMax = 60_000
const checkMs = 1000
const memoryWaitMs = 600_000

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

  /** Waits for memory unless it is `reserved`. Reports every failure as an event. */
  async run(id: string, { command, terminal }: ExecRequest, reserved?: Reservation): Promise<void> {
    let timer: Disposable | undefined
    try {
      using reservation = reserved
      using stdio = new Stdio(terminal)
      const process = await this.#start(reservation, {
        ...(terminal && { env: { TERM: terminal.type ?? 'xterm' } }),
        oneOff: { line: lineOf(command), words: command, terminal, stdio },
        onOutput: this.#onOutput,
      })
      stdio.closeChildFd()
      this.#stdio = process.sandboxed.input ?? stdio
      this.#writer.write({ event: 'started', id })
      this.#lastRequestMs = performance.now()
      timer = every(systemClock, 'checking a one-off command', checkMs, () => this.#check())
      await this.#supervise(process, terminal !== undefined)
    } catch (cause) {
      const error = isSystemError(cause)
        ? new FndError('init-failed', { detail: cause.message })
        : asFndError(cause, unitOfRoute('one-off command', this.route))
      const message = `the command could not start: ${error.detail ?? error.message}`
      this.#writer.write({ event: 'failed', message })
    } finally {
      timer?.[Symbol.dispose]()
      this.#finished.resolve()
    }
  }

  async #start(
    reservation: Reservation | undefined,
    options: Omit<CommandOptions, 'id'>,
  ): Promise<ServiceProcess> {
    const { starter, specs, newId } = this.#deps.exec
    const onWait = (line: string) =>
      this.#writer.write({ event: 'stderr', data: Buffer.from(line).toBase64() })
    const request: StartRequest = {
      spec: specs.of(this.route),
      purpose: 'exec',
      process: 'exec',
      id: newId(),
      signal: this.#stopping.signal,
      reservation,
      memoryWait: { timeoutMs: memoryWaitMs, onWait },
    }
    return starter.startCommand(request, options).catch(async cause => {
      if (!(cause instanceof FndError) || !request.signal.aborted) throw cause
      throw new FndError(cause.code, { detail: await this.#stopped.promise })
    })
  }

  /** Accepts the data if it is next and the earlier data is written. Returns the new offset. */
  async receive({ offset, data = '', end, terminal }: ExecInput): Promise<number> {
    const stdio = this.#stdio
    const bytes = Buffer.from(data, 'base64')
    this.#lastRequestMs = performance.now()
    if (terminal !== undefined) stdio?.resize(terminal)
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

  async #supervise(process: ServiceProcess, hasTerminal: boolean): Promise<void> {
    const { child } = process.sandboxed
    const reason = await Promise.race([child.exited, this.#stopped.promise])
    // What is left in the pipes is small, and would be discarded if it waited for a slow reader.
    this.#isEnding = true
    this.#drained?.resolve()
    const { stopReason } = process.sandboxed
    if (typeof reason !== 'string') return this.#reportExit(await process.exited, stopReason)
    this.#writer.write({ event: 'failed', message: `the command was stopped: ${reason}` })
    // An interactive shell ignores SIGTERM.
    if (hasTerminal) child.kill('SIGHUP')
    const graceMs = stopTimeoutMsOf(fnSettings(this.route.fn.annotations))
    await process.stop(Math.min(graceMs, lastGraceMsMax))
  }

  #reportExit(exit: Exit, stopReason: string | undefined): void {
    if (exit.nodeMemory !== undefined) {
      const message = `the command was stopped: ${exit.nodeMemory}`
      return this.#writer.write({ event: 'failed', message })
    }
    if (stopReason !== undefined) {
      const note = `fnd: the command was stopped, because ${stopReason}\n`
      this.#writer.write({ event: 'stderr', data: Buffer.from(note).toBase64() })
    }
    this.#writer.write(exitEventOf(exit))
  }

  #check(): void {
    if (this.#deps.cluster.store.routes.fnById(this.route.fn.id) === undefined) {
      void this.stop('its service or function was deleted')
    } else if (performance.now() - this.#lastRequestMs > silenceMsMax) {
      void this.stop(`its caller sent nothing for ${silenceMsMax / 1000} s`)
    }
  }
}

/** A single argument with a space is a shell command line, as with ssh. */
function lineOf(command: readonly string[]): string {
  const [line = ''] = command
  if (command.length > 1 || !/\s/.test(line)) return ['exec', ...command.map(shellQuote)].join(' ')
  // Ctrl-C in a console would end the shell around it. A list of commands should end.
  return /[;&|\n]/.test(line) ? line : `trap : INT; ${line}`
}

/** Like a shell, it reports a signal as 128 plus its number. */
function exitEventOf({ code, signal, outOfMemory }: Exit): ExecEvent {
  const number = constants.signals[signal as NodeJS.Signals] ?? Number(signal?.split(' ')[1])
  return { event: 'exit', code: code ?? 128 + number, out_of_memory: outOfMemory }
}
