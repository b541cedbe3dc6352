/** One command in a running container, from its start until its processes are gone. */
import { systemClock } from '../../../base/time/clock.ts'
import { pollUntil, resolvesWithin, withTimeout } from '../../../base/time/wait.ts'
import type { OutputReceiver } from '../../process/child.ts'
import type { CommandInput } from '../../process/stdio.ts'
import { isOperational } from '../daemon/failures.ts'
import { containerOutOfMemoryKills, isInContainer } from '../resources/usage.ts'
import { stdinOf } from '../stdio/container-stdio.ts'
import type { ProcessState } from './output.ts'
import type { CommandProcesses, Signal } from './processes.ts'
import type { Spawned, Spawner } from './spawn.ts'

export type EnteredEnd =
  | { readonly kind: 'exit'; readonly code: number; readonly outOfMemory: boolean }
  | { readonly kind: 'container-stopped' }
  /** The daemon has failed or restarted, so the exit code is unknown and output may be missing. */
  | { readonly kind: 'lost'; readonly reason: string }

export interface EnteredOptions {
  readonly hasTerminal: boolean
  readonly onOutput: OutputReceiver
  /** Whether the command lasts as long as its background processes. Otherwise they are stopped. */
  readonly awaitsBackground: boolean
  /** Gets the reason if the command's processes could not be stopped. */
  readonly onAbandoned: (reason: string) => void
}

const killedCode = 137
const exitPollMs = { first: 10, max: 1000 }
/** The daemon reports the end of a container a moment after that of its execs. */
const containerExitWaitMs = 1000
/** Docker does not respond to an inspection while it waits for the last output of an exec. */
const inspectWaitMs = 300
const backgroundPollMs = 1000
const backgroundGraceMs = 2000

export class EnteredCommand {
  readonly input: CommandInput
  /** Resolves when the command's output is delivered and its processes are gone. */
  readonly ended: Promise<EnteredEnd>
  readonly #spawner: Spawner
  readonly #spawned: Spawned
  readonly #processes: CommandProcesses
  readonly #options: EnteredOptions
  readonly #earlierMemoryKills: number
  #stopping: Promise<boolean> | undefined

  constructor(
    spawner: Spawner,
    spawned: Spawned,
    processes: CommandProcesses,
    options: EnteredOptions,
  ) {
    this.#spawner = spawner
    this.#spawned = spawned
    this.#processes = processes
    this.#options = options
    this.#earlierMemoryKills = containerOutOfMemoryKills(spawner.container.pid)
    const stdin = stdinOf(spawned.stream)
    this.input = {
      async write(bytes) {
        // Even an empty write after the end would close the socket, and with it the output.
        if (bytes.length === 0 || spawned.stream.writableEnded) return
        // A command that has closed its input is treated like one that does not read it.
        await stdin.write(bytes).catch(() => undefined)
      },
      // The daemon would close the output of a terminal together with its input.
      end: () => (options.hasTerminal ? undefined : stdin.end()),
      resize: ({ rows, columns }) =>
        void spawner.engine
          .request(docker => docker.getExec(spawned.id).resize({ h: rows, w: columns }))
          .catch(messageOf),
    }
    this.ended = this.#supervise()
  }

  /**
   * The input stays open until the processes have stopped, so that the command cannot mistake part
   * of a dump for the whole.
   */
  async stop(graceMs: number): Promise<void> {
    await this.#stopProcesses(graceMs)
    this.#spawned.stream.destroy()
    await this.ended
  }

  /** Returns whether any process of the command was still running. */
  #stopProcesses(graceMs: number): Promise<boolean> {
    const { hasTerminal, onAbandoned } = this.#options
    // An interactive shell ignores SIGTERM.
    const signals: Signal[] = hasTerminal ? ['HUP', 'TERM'] : ['TERM']
    this.#stopping ??= this.#processes.stop(signals, graceMs).catch(cause => {
      onAbandoned(messageOf(cause))
      return false
    })
    return this.#stopping
  }

  async #supervise(): Promise<EnteredEnd> {
    const { output, stream } = this.#spawned
    const { onOutput, awaitsBackground } = this.#options
    void output.readAheadAfterExit(() => this.#stateNow())
    const delivered = output.deliverTo(onOutput)
    await output.closed
    const end = await this.#findEnd()
    stream.destroy()
    await delivered
    const note = (text: string) => onOutput('stderr', Buffer.from(`fnd: ${text}\n`))
    if (end.kind === 'exit' && awaitsBackground && (await this.#hasBackground())) {
      await note('waiting for the background processes of the command')
      const haveExited = async () => !(await this.#hasBackground())
      await pollUntil(systemClock, haveExited, { pollMs: backgroundPollMs })
      if (this.#spawner.container.exit !== undefined) return { kind: 'container-stopped' }
    } else if ((await this.#stopProcesses(backgroundGraceMs)) && end.kind === 'exit') {
      if (!awaitsBackground) await note('stopped the background processes of the command')
    }
    return end
  }

  async #hasBackground(): Promise<boolean> {
    if (this.#stopping !== undefined) return false
    return (await this.#processes.areRunning().catch(messageOf)) === true
  }

  async #stateNow(): Promise<ProcessState> {
    const { pid } = this.#spawned
    const { container } = this.#spawner
    if (pid > 0 && container.pid !== undefined)
      return isInContainer(pid, container.id) ? 'running' : 'exited'
    const state = await withTimeout(systemClock, this.#inspect(), inspectWaitMs)
    return typeof state === 'object' && state.Running ? 'running' : 'unknown'
  }

  async #findEnd(): Promise<EnteredEnd> {
    const { container } = this.#spawner
    let state = await this.#inspect()
    for (let waitMs = exitPollMs.first; typeof state === 'object' && state.Running; waitMs *= 2) {
      if (this.#stopping !== undefined) return { kind: 'lost', reason: 'it was stopped' }
      if (waitMs > 4 * exitPollMs.max) return { kind: 'lost', reason: 'its output was cut off' }
      await Bun.sleep(Math.min(waitMs, exitPollMs.max))
      state = await this.#inspect()
    }
    const code = typeof state === 'object' ? state.ExitCode : null
    if (code !== null && code !== killedCode) return { kind: 'exit', code, outOfMemory: false }
    const outOfMemory = containerOutOfMemoryKills(container.pid) > this.#earlierMemoryKills
    const hasStopped =
      container.wasAskedToStop ||
      (await resolvesWithin(systemClock, container.exited, containerExitWaitMs))
    if (hasStopped) return { kind: 'container-stopped' }
    if (code !== null) return { kind: 'exit', code, outOfMemory }
    return { kind: 'lost', reason: typeof state === 'string' ? state : 'it has no exit code' }
  }

  /** Resolves to the state of the exec, or to an error message if the request fails. */
  #inspect() {
    const { id } = this.#spawned
    return this.#spawner.engine.request(docker => docker.getExec(id).inspect()).catch(messageOf)
  }
}

function messageOf(cause: unknown): string {
  if (!isOperational(cause)) throw cause
  return cause.message
}
