/** The running container of an instance or a worker, in which `fnd enter` runs commands. */
import { FndError } from '../../../base/errors.ts'
import type { DockerConfig } from '../../../config/docker.ts'
import type { StartSpec } from '../../driver.ts'
import type { WindowSize } from '../../process/stdio.ts'
import type { Container } from '../container/container.ts'
import { DockerError, type Engine } from '../daemon/engine.ts'
import { isOperational } from '../daemon/failures.ts'
import { ImageFiles } from '../service/image-files.ts'
import { EnteredCommand, type EnteredOptions } from './command.ts'
import { CommandProcesses, isReachedFromHost } from './processes.ts'
import { type Spawned, Spawner, type SpawnWait } from './spawn.ts'

export interface EnterDeps {
  readonly engine: Engine
  readonly config: Pick<DockerConfig, 'isRootForbidden'>
  readonly onNotice: (detail: string) => void
}

export interface EnterOptions
  extends SpawnWait,
    Omit<EnteredOptions, 'hasTerminal' | 'onAbandoned'> {
  readonly words: readonly string[]
  readonly env: Readonly<Record<string, string>>
  /** If absent, the command runs as the container's user. */
  readonly user?: string | undefined
  /** If absent, the command runs in the container's working directory. */
  readonly workdir?: string | undefined
  readonly terminal?: WindowSize | undefined
  readonly hasInput: boolean
}

const leftoverGraceMs = 2000
/** How Docker and podman begin the text that takes the place of a command's output. */
const startError =
  /^(?:OCI runtime exec failed|Error: .*OCI runtime|unable to (?:find|setup) (?:user|group))/

export class ServiceContainer {
  readonly container: Container
  readonly spec: StartSpec
  readonly instanceId: string
  /** A worker is ready when it runs. */
  isReady: boolean
  readonly #deps: EnterDeps
  readonly #spawner: Spawner
  /** The marker contains the container's id, so no variable of the config can have its value. */
  readonly #marker: string
  /**
   * Resolves when the commands from before a crash of fnd have stopped. A scheduled command that
   * the crash has interrupted must not run beside its repetition.
   */
  readonly #cleanedUp: Promise<void> | undefined

  constructor(deps: EnterDeps, container: Container, spec: StartSpec, instanceId: string) {
    this.#deps = deps
    this.container = container
    this.spec = spec
    this.instanceId = instanceId
    this.isReady = spec.purpose === 'worker'
    this.#spawner = new Spawner(deps.engine, container)
    this.#marker = `FND_ENTER=${container.id.slice(0, 12)}.`
    this.#cleanedUp = container.isAdopted ? this.#stopLeftovers() : undefined
  }

  markReady(): void {
    this.isReady = true
  }

  /** Rejects with `FndError`. */
  async enter(options: EnterOptions): Promise<EnteredCommand> {
    const { words, env, workdir, terminal, hasInput } = options
    const marker = this.#marker + crypto.randomUUID()
    await this.#cleanedUp
    try {
      const user = await this.#userOf(options.user)
      const spawned = await this.#spawner.spawn(
        {
          Cmd: [...words],
          Env: [...Object.entries(env).map(([name, value]) => `${name}=${value}`), marker],
          ...(user !== undefined && { User: user }),
          ...(workdir !== undefined && { WorkingDir: workdir }),
          AttachStdin: hasInput,
          Tty: terminal !== undefined,
          ...(terminal && { ConsoleSize: [terminal.rows, terminal.columns] }),
        },
        options,
      )
      await this.#checkStarted(spawned, workdir)
      const processes = new CommandProcesses(this.#spawner, { marker, pid: spawned.pid, user })
      const command = new EnteredCommand(this.#spawner, spawned, processes, {
        ...options,
        hasTerminal: terminal !== undefined,
        onAbandoned: reason => this.#reportAbandoned(reason),
      })
      // Daemons before Docker 23 ignore `ConsoleSize`.
      if (terminal !== undefined) command.input.resize(terminal)
      return command
    } catch (cause) {
      throw cause instanceof DockerError ? startErrorOf(cause.message, workdir) : cause
    }
  }

  /** Docker sends the reason of a failed start as stdout, where it would end up in a dump. */
  async #checkStarted({ pid, output, stream }: Spawned, workdir?: string): Promise<void> {
    if (pid > 0 || !startError.test(output.peek())) return
    const message = await output.text()
    stream.destroy()
    throw startErrorOf(message, workdir)
  }

  async #userOf(user: string | undefined): Promise<string | undefined> {
    const { engine, config } = this.#deps
    if (user === undefined || !config.isRootForbidden) return user
    // Any name can stand for uid 0, so the command gets the number that was checked.
    const ids = await new ImageFiles(engine, this.container.id).findIds(user)
    if (ids !== undefined && ids.uid !== 0) return `${ids.uid}:${ids.gid}`
    const detail = ids
      ? `the user ${user} is root, which FND_FORBID_CONTAINER_ROOT forbids`
      : `the container has no user ${user}; use a numeric id`
    throw new FndError('enter-failed', { detail })
  }

  /** Stops the commands that an earlier process of fnd has left behind in a crash. */
  async #stopLeftovers(): Promise<void> {
    const { container } = this
    try {
      if (!isReachedFromHost(container)) {
        // A search from inside costs an exec, which most containers can be spared.
        const { ExecIDs } = await this.#deps.engine.request(docker =>
          docker.getContainer(container.id).inspect(),
        )
        if (!ExecIDs?.length) return
      }
      const processes = new CommandProcesses(this.#spawner, { marker: this.#marker, pid: 0 })
      await processes.stop(['HUP', 'TERM'], leftoverGraceMs)
    } catch (cause) {
      if (!isOperational(cause)) throw cause
      this.#reportAbandoned(cause.message)
    }
  }

  #reportAbandoned(reason: string): void {
    const { appName, fnName } = this.spec
    if (this.container.exit !== undefined) return
    this.#deps.onNotice(`processes of fnd enter may be left in ${appName}/${fnName}: ${reason}`)
  }
}

function startErrorOf(message: string, workdir: string | undefined): FndError {
  const cause = /\bchdir\b.*: (no such file|not a directory|permission denied)/is.exec(message)?.[1]
  if (workdir !== undefined && cause !== undefined) {
    const detail = /permission/i.test(cause)
      ? `its user may not open the folder ${workdir}; choose another with --user`
      : `it has no folder ${workdir}; correct --workdir`
    return new FndError('enter-failed', { detail })
  }
  const detail = /\bexec: (".*?)(?:: unknown|: OCI runtime .*)?$/s.exec(message)?.[1] ?? message
  const isMissing = /executable file .*not found|\bstat .*no such file/s.test(message)
  return new FndError(isMissing ? 'enter-no-program' : 'enter-failed', { detail })
}
