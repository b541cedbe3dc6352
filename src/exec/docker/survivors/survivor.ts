/** A running container that an earlier process of this node has started. */

import type { ContainerInspectInfo } from 'dockerode'
import { systemClock } from '../../../base/time/clock.ts'
import { withTimeout } from '../../../base/time/wait.ts'
import { stopTimeoutMsOf } from '../../../model/settings/settings.ts'
import type { OutputSink } from '../../driver.ts'
import { Container } from '../container/container.ts'
import { fnLabel } from '../container/container-spec.ts'
import { DockerError, type Engine } from '../daemon/engine.ts'
import type { Network } from '../network/networks.ts'
import { type KeptLine, linesBeforeLive, readKeptOutput } from './kept-output.ts'
import type { ServiceLabel } from './label.ts'

/**
 * Opens the log of an instance, and stores the lines of `kept` that the function's log lacks.
 * Disposing of the result closes it. Never rejects.
 */
export type ResumeLog = (
  label: ServiceLabel,
  instanceId: string,
  kept: readonly KeptLine[],
) => Promise<Disposable>

export interface SurvivorDeps {
  readonly engine: Engine
  readonly output: OutputSink
  readonly resumeLog: ResumeLog
  /** The current stop timeout of a function; undefined if the function has been deleted. */
  readonly stopTimeoutMsOf: (fnId: string) => number | undefined
}

export interface Found {
  readonly info: ContainerInspectInfo
  readonly instanceId: string
  /** Undefined for a command that ran once, and for a container of fnd 0.5.0 or earlier. */
  readonly label: ServiceLabel | undefined
  readonly network: Network
  readonly onStopped: (container: Container) => Promise<boolean>
}

type StopConfig = ContainerInspectInfo['Config'] & { StopSignal?: string; StopTimeout?: number }

const liveDelayMsMax = 1000

export class Survivor {
  readonly container: Container
  /** The instance id under which the container was created. */
  readonly instanceId: string
  readonly label: ServiceLabel | undefined
  readonly network: Network
  readonly mountsVolume: boolean
  readonly #deps: SurvivorDeps
  readonly #found: Found
  /** Live output waits for this, so that it follows the lines that were missed. */
  readonly #log = Promise.withResolvers<Disposable | undefined>()
  #output: OutputSink | undefined
  readonly #firstPiece = Promise.withResolvers<Uint8Array>()
  #stopping: Promise<void> | undefined

  constructor(deps: SurvivorDeps, found: Found) {
    const { info, instanceId, label } = found
    this.#deps = deps
    this.instanceId = instanceId
    this.#found = found
    this.label = label
    this.network = found.network
    this.mountsVolume = mountsVolume(info)
    // The output of `fnd exec` may hold secrets.
    this.#output = label && deps.output
    const output: OutputSink = {
      output: async (id, stream, piece) => {
        this.#firstPiece.resolve(piece)
        await this.#log.promise
        await this.#output?.output(id, stream, piece)
      },
    }
    this.container = new Container({
      engine: deps.engine,
      id: info.Id,
      instanceId,
      output,
      stdout: undefined,
      service: {
        stopSignal: stopSettingsOf(info).stopSignal,
        input: undefined,
        hasTerminal: info.Config.Tty,
      },
      createdMs: Date.parse(info.Created),
      // The label does not say whether the container holds state.
      alwaysStopsGracefully: true,
      onStopped: label && found.onStopped,
    })
    this.container.streams.markServing()
    void this.container.removed.then(async () => (await this.#log.promise)?.[Symbol.dispose]())
  }

  get isStopping(): boolean {
    return this.#stopping !== undefined
  }

  /** Earlier releases named containers only by an id. Nothing depends on the name. */
  rename(name: string): void {
    if (this.#found.info.Name.replace(/^\//, '') === name) return
    void this.container.requestIfRunning(handle => handle.rename({ name }))
  }

  /**
   * Resumes the container if it is frozen, and logs its output. Rejects with `FndError` or
   * `DockerError`.
   */
  async attach(): Promise<void> {
    const { engine, resumeLog } = this.#deps
    const { info, instanceId, label } = this.#found
    let log: Promise<Disposable> | undefined
    try {
      const attachingMs = Date.now()
      await this.container.attachToRunning(info.State.Paused)
      if (label === undefined) return
      const kept = await readKeptOutput(engine, info.Id, info.Config.Tty)
      // A recent line may also be on its way in the live output, and would then be stored twice.
      const waitMs = kept.some(({ timeMs }) => timeMs >= attachingMs) ? liveDelayMsMax : 0
      const firstPiece = await withTimeout(systemClock, this.#firstPiece.promise, waitMs)
      log = resumeLog(label, instanceId, linesBeforeLive(kept, attachingMs, firstPiece))
    } finally {
      this.#log.resolve(log)
    }
  }

  /** Sends the container's further output to the instance that adopts it. */
  redirectOutput(output: OutputSink): void {
    this.#output = output
  }

  /** Stops the container with its stop signal and timeout. Resolves when it is gone. */
  stop(): Promise<void> {
    const { info } = this.#found
    const timeoutMs =
      this.#deps.stopTimeoutMsOf(info.Config.Labels[fnLabel] ?? '') ??
      stopSettingsOf(info).timeoutMs
    this.#stopping ??= this.container.stop(timeoutMs)
    return this.#stopping
  }
}

/** The stop signal and the timeout with which a container was created. */
export function stopSettingsOf(info: ContainerInspectInfo): {
  stopSignal: string
  timeoutMs: number
} {
  const { StopSignal, StopTimeout: stopTimeoutS } = info.Config as StopConfig
  return {
    stopSignal: String(StopSignal || 'SIGTERM'),
    timeoutMs: stopTimeoutMsOf(stopTimeoutS ? { stopTimeoutS } : {}),
  }
}

/** The part of a volume's path that follows the data directory. */
export const volumePathPattern = /\/volumes\/[^/]+\/\d+\/files\/.*/

export function mountsVolume({ Mounts }: { Mounts?: { Source?: string }[] }): boolean {
  return Mounts?.some(({ Source = '' }) => volumePathPattern.test(Source)) === true
}

/** Rejects with `FndError` or `DockerError`. */
export async function inspectIfPresent(
  engine: Engine,
  id: string,
): Promise<ContainerInspectInfo | undefined> {
  try {
    return await engine.request(docker => docker.getContainer(id).inspect())
  } catch (cause) {
    if (cause instanceof DockerError && cause.statusCode === 404) return undefined
    throw cause
  }
}
