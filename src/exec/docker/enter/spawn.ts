/** Starts a process in a running container, and waits while a snapshot has the container paused. */
import type { Duplex } from 'node:stream'
import type { ExecCreateOptions } from 'dockerode'
import { FndError } from '../../../base/errors.ts'
import { Serial } from '../../../base/serial.ts'
import type { Container } from '../container/container.ts'
import { DockerError, type Engine } from '../daemon/engine.ts'
import { waitForExecPid } from '../daemon/exec.ts'
import { ExecOutput } from './output.ts'

export interface Spawned {
  readonly id: string
  /** See `waitForExecPid`. */
  readonly pid: number
  readonly stream: Duplex
  readonly output: ExecOutput
}

export interface SpawnWait {
  readonly signal?: AbortSignal | undefined
  /** Called once if the container stays paused for a noticeable time. */
  readonly onPaused?: (() => void) | undefined
}

const pausePollMs = 50
const noticeAfterMs = 2000
const pauseMsMax = 600_000
const conflictStatus = 409
/** The daemon would take Ctrl-P, Ctrl-Q for itself, and cannot be told to watch for no keys. */
const detachKeys = 'ctrl-^,ctrl-@,ctrl-_,ctrl-],ctrl-@,ctrl-^,ctrl-],ctrl-_'

export class Spawner {
  readonly engine: Engine
  readonly container: Container
  /**
   * Starts run one at a time. A pause has a timeout, so it must never wait behind several starts
   * for the freezer's lock.
   */
  readonly #starts = new Serial()

  constructor(engine: Engine, container: Container) {
    this.engine = engine
    this.container = container
  }

  /** Rejects with `FndError` or `DockerError`. */
  async spawn(options: ExecCreateOptions, { signal, onPaused }: SpawnWait = {}): Promise<Spawned> {
    const { container } = this
    const startMs = performance.now()
    let isReported = false
    for (;;) {
      if (signal?.aborted) throw refusal('the start was cancelled')
      if (container.exit !== undefined) throw refusal('its container has stopped')
      const spawned = await this.#starts.run(() =>
        container.freezer.lock.run(() => this.#spawnUnlessPaused(options)),
      )
      if (spawned !== undefined) return spawned
      const waitedMs = performance.now() - startMs
      if (waitedMs > pauseMsMax)
        throw refusal(`its container has been paused for ${pauseMsMax / 60_000} minutes`)
      if (waitedMs > noticeAfterMs && !isReported) onPaused?.()
      isReported = waitedMs > noticeAfterMs
      await Bun.sleep(pausePollMs)
    }
  }

  async #spawnUnlessPaused(options: ExecCreateOptions): Promise<Spawned | undefined> {
    const { engine, container } = this
    if (!container.isActive) return undefined
    const all = { ...options, AttachStdout: true, AttachStderr: true, DetachKeys: detachKeys }
    const Tty = options.Tty === true
    let id: string
    let stream: Duplex
    try {
      id = (await engine.request(docker => docker.getContainer(container.id).exec(all))).id
      stream = await engine.request(docker => docker.getExec(id).start({ hijack: true, Tty }))
    } catch (cause) {
      if (!(cause instanceof DockerError)) throw cause
      // The container was paused or has exited a moment ago, and nothing was started.
      if (cause.statusCode === conflictStatus || !container.isActive) return undefined
      throw cause
    }
    const output = new ExecOutput(stream, Tty)
    // The process may exist even if the daemon fails now, so the caller must get to supervise it.
    const pid = await waitForExecPid(engine, id, () => output.hasReacted).catch(unknownPid)
    return { id, pid, stream, output }
  }
}

function unknownPid(cause: unknown): number {
  if (cause instanceof DockerError || cause instanceof FndError) return 0
  throw cause
}

function refusal(detail: string): FndError {
  return new FndError('enter-failed', { detail })
}
