/**
 * The Docker driver: runs images as containers. Calls go over a Unix socket in a directory that is
 * mounted into each container, or over stdin and stdout for the older formats. Every container is
 * labelled; labelled containers that the driver does not track are removed periodically, and
 * whenever the daemon comes up. Those of services may outlive fnd; see `survivors/`.
 */

import { createHash } from 'node:crypto'
import { closeSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { assert, FndError } from '../../base/errors.ts'
import { every } from '../../base/faults.ts'
import { Serial, SingleFlight } from '../../base/serial.ts'
import { backgroundClock } from '../../base/time/clock.ts'
import { Client } from '../../http/client/client.ts'
import type { ExchangeLimits } from '../../http/client/exchange.ts'
import { isSystemError } from '../../linux/errors.ts'
import {
  type Driver,
  type FnSpec,
  functionStartMsOf,
  type Instance,
  type Isolation,
  type StartSpec,
} from '../driver.ts'
import { openListenerDir } from '../instances/listener.ts'
import type { CommandOptions } from '../service/running.ts'
import type { ServiceProcess } from '../service/service-process.ts'
import type { Container } from './container/container.ts'
import { isConfined } from './container/container-spec.ts'
import { toStartError, waitForSocket } from './container/start.ts'
import type { EngineState } from './daemon/engine.ts'
import {
  canUseTmpfs,
  openSocketDirs,
  type SocketDir,
  type SocketDirs,
  sharesMountsWithListener,
  socketDirName,
} from './files/socket-dirs.ts'
import type { ImageInfo } from './images/images.ts'
import { containerIsolation } from './isolation.ts'
import { ContainerLauncher, type LauncherOptions } from './launcher.ts'
import { containerCpuMs, containerMemoryBytes } from './resources/usage.ts'
import { ListeningServices } from './service/listening.ts'
import type { ContainerServices } from './service/services.ts'
import { containerEnv } from './stdio/format-env.ts'
import { startPerCallInstance, startPersistentInstance } from './stdio/instance.ts'
import type { Survivors } from './survivors/survivors.ts'

/** What the driver needs of images. */
export interface ImageSource {
  /** Pulls the image if necessary. Rejects with `FndError`. */
  ensure(spec: FnSpec): Promise<ImageInfo>
  /** The progress of the image's pull; undefined if none is running. */
  progressOf(spec: FnSpec): string | undefined
}

export interface DockerDriverOptions extends LauncherOptions {
  readonly startTimeoutMs: number
  readonly images: ImageSource
  /** Limits on responses over stdout. */
  readonly responseLimits: ExchangeLimits
  /** Checks that the receiver of a syslog URL is reachable. Rejects with `FndError`. */
  readonly checkSyslog: (url: string) => Promise<void>
}

const sweepMs = 60_000
const lateSweepMs = 5000

export class DockerDriver implements Driver {
  readonly name = 'docker'
  readonly listening: ListeningServices
  readonly #options: DockerDriverOptions
  readonly #launcher: ContainerLauncher
  readonly #base: string
  /** The image of each instance, from its start to its exit. */
  readonly #images = new Map<string, string>()
  #dirs: Promise<SocketDirs> | undefined
  #services: ContainerServices | undefined
  #sweep: Disposable | undefined
  #lateSweep: ReturnType<typeof setTimeout> | undefined
  readonly #sweeping = new Serial()
  readonly #probing = new SingleFlight(() => this.#launcher.probe())
  #isClosed = false
  /** Whether the daemon was found to share fnd's mount namespace. */
  #isSharing = false

  constructor(options: DockerDriverOptions) {
    this.#options = options
    const { dataDir, config, nodeId } = options
    const hash = createHash('sha256').update(nodeId).digest('hex')
    const parent = resolve(config.iofsDir === '' ? dataDir : config.iofsDir)
    this.#base = join(parent, `iofs-${hash.slice(0, 12)}`)
    this.#launcher = new ContainerLauncher(options)
    this.listening = new ListeningServices(dataDir, options.onNotice)
  }

  /** Called by `openDocker`, because the engine is created before the driver. */
  engineChanged(state: EngineState): void {
    if (state.kind !== 'up' || this.#isClosed) return
    void this.#launcher.networks.reset()
    this.#removeStrays()
    // A daemon that hung may now execute requests that fnd has abandoned.
    clearTimeout(this.#lateSweep)
    this.#lateSweep = setTimeout(() => this.#removeStrays(), lateSweepMs)
    this.#lateSweep.unref()
    this.#sweep ??= every(backgroundClock, 'removing stray containers', sweepMs, () =>
      this.#removeStrays(),
    )
  }

  get survivors(): Survivors {
    return this.#launcher.survivors
  }

  /** Whether the containers of services go on running when the driver closes. */
  get isLeavingRunning(): boolean {
    return this.survivors.isLeavingRunning
  }

  /** Leaves the containers of services that are still running to the next process of fnd. */
  leaveRunning(): void {
    this.#launcher.leaveRunning()
  }

  /**
   * Removes untracked containers that mount a volume. They remain if the daemon did not respond to
   * their removal.
   */
  removeVolumeStrays(): Promise<void> {
    return this.#sweeping.run(() => this.#launcher.strays.removeThoseWithVolumes())
  }

  /** Call it when a function has changed. */
  removeUnwanted(): void {
    if (this.#sweep !== undefined && !this.#isClosed && this.#launcher.kept.hasUnwanted)
      this.#removeStrays()
  }

  #removeStrays(): void {
    void this.#sweeping.run(() => this.#launcher.strays.remove())
  }

  get uploads(): Pick<ContainerLauncher, 'claimUploads' | 'stopClaimed'> {
    return this.#launcher
  }

  runningContainers(): [Container, FnSpec][] {
    return this.#launcher.running()
  }

  /** Ids of the images that instances use, even if an instance has no container at the moment. */
  imagesInUse(): Iterable<string> {
    const ofServices = [...(this.#services?.imagesInUse() ?? []), ...this.#launcher.kept.imageIds()]
    return [...this.#images.values(), ...ofServices]
  }

  takes(image: string): boolean {
    return !image.includes('://') && !image.startsWith('bundle:')
  }

  describeFetch(spec: FnSpec): string | undefined {
    const progress = this.#options.images.progressOf(spec)
    return progress === undefined ? undefined : `its image is being pulled, ${progress}`
  }

  async prepare(spec: FnSpec): Promise<void> {
    assert(this.takes(spec.image), 'the driver supports the image')
    if (spec.network !== 'none') this.#launcher.networks.enableSpares()
    try {
      await this.#options.images.ensure(spec)
    } catch (cause) {
      throw this.#toStartError(cause)
    }
  }

  async start(spec: StartSpec, instanceId: string, signal: AbortSignal): Promise<Instance> {
    if (this.#isClosed) throw new FndError('shutting-down')
    if (spec.isService) {
      const instance = await this.withServices(all => all.startWeb(spec, instanceId, signal))
      // The instance may replace a kept container, or become one that is no longer wanted.
      this.removeUnwanted()
      void instance.exited.then(() => this.removeUnwanted())
      return instance
    }
    const { engine, images, responseLimits } = this.#options
    let dir: SocketDir | undefined
    try {
      if (spec.syslogUrl !== '') await this.#options.checkSyslog(spec.syslogUrl)
      const { areUidsMapped } = await engine.facts()
      const image = (await images.ensure(spec)).id
      // Containers of an earlier run may still write to the directories that are removed first.
      if (this.#dirs === undefined) await this.#sweeping.settled()
      if (this.#isClosed) throw new FndError('shutting-down')
      if (signal.aborted) throw new FndError('init-failed', { detail: 'the start was cancelled' })
      const dirs = await this.#socketDirs()
      if (spec.format === 'http-stream') {
        const isUidKnown = isConfined(spec, this.#options.config) && !areUidsMapped
        dir = dirs.make(socketDirName(instanceId), isUidKnown ? 'fn' : 'any')
      }
      const request = { spec, instanceId, image }
      this.#images.set(instanceId, image)
      const options = { ...request, launcher: this.#launcher, limits: responseLimits, engine }
      const instance =
        dir !== undefined
          ? await this.#startStream(request, dir, signal)
          : spec.format === 'default'
            ? startPerCallInstance(options)
            : await startPersistentInstance(options)
      void instance.exited.then(() => this.#images.delete(instanceId))
      return instance
    } catch (cause) {
      dir?.remove()
      this.#images.delete(instanceId)
      throw this.#toStartError(cause)
    }
  }

  startCommand(spec: StartSpec, type: string, options: CommandOptions): Promise<ServiceProcess> {
    return this.withServices(all => all.startCommand(spec, type, options))
  }

  /** Loads the code for web services on its first use. Rejects with `FndError`. */
  async withServices<T>(use: (services: ContainerServices) => Promise<T>): Promise<T> {
    const { ContainerServices } = await import('./service/services.ts')
    this.#services ??= new ContainerServices({
      ...this.#options,
      launcher: this.#launcher,
      listening: this.listening,
    })
    try {
      return await use(this.#services)
    } catch (cause) {
      throw this.#toStartError(cause)
    }
  }

  /** Turns errors of the host and the daemon into a failed start; others are returned unchanged. */
  #toStartError(cause: unknown): unknown {
    return isSystemError(cause)
      ? new FndError('init-failed', { detail: cause.message, cause })
      : toStartError(cause, this.#options.engine)
  }

  /** Runs a test container. Returns the reason if that fails. */
  probe(): Promise<string | undefined> {
    return this.#probing.run()
  }

  isolation(spec?: FnSpec): Isolation {
    const { config, limits, engine } = this.#options
    const hasSmallIofs = canUseTmpfs(this.#areMountsShared())
    return containerIsolation({ config, limits, hasSmallIofs, daemon: engine.lastFacts, spec })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#sweep?.[Symbol.dispose]()
    clearTimeout(this.#lateSweep)
    await this.#sweeping.settled()
    await Promise.all([this.#launcher.close(), this.#probing.settled()])
    this.#options.engine.close()
    // If the socket directories could not be opened, there is nothing to remove.
    const dirs = await this.#dirs?.catch(() => undefined)
    await dirs?.removeAll()
  }

  async #startStream(
    request: { readonly spec: StartSpec; readonly instanceId: string; readonly image: string },
    dir: SocketDir,
    signal: AbortSignal,
  ): Promise<Instance> {
    const { engine, startTimeoutMs } = this.#options
    const { spec, instanceId } = request
    const dirFd = openListenerDir(dir.path)
    assert(dirFd !== undefined, 'this node created the directory')
    let container: Container | undefined
    try {
      const containerId = instanceId
      const env = containerEnv(spec)
      container = await this.#launcher.launch({
        ...request,
        containerId,
        env,
        iofsSource: dir.source,
      })
      const deadlineMs = performance.now() + functionStartMsOf(spec, startTimeoutMs)
      const pid = container.fetchPid()
      const socket = await waitForSocket({ container, dirFd, deadlineMs, signal, engine })
      await pid
      container.streams.markServing()
      void container.removed.then(() => {
        closeSync(socket.fd)
        dir.remove()
      })
      return instanceOf(instanceId, container, socket.path)
    } catch (cause) {
      await container?.remove()
      throw cause
    } finally {
      closeSync(dirFd)
    }
  }

  #areMountsShared(): boolean {
    const { host, iofsDockerDir } = this.#options.config
    this.#isSharing ||=
      host?.kind === 'unix' && iofsDockerDir === '' && sharesMountsWithListener(host.path)
    return this.#isSharing
  }

  #socketDirs(): Promise<SocketDirs> {
    const { config, onNotice } = this.#options
    this.#dirs ??= openSocketDirs({
      base: this.#base,
      dockerBase:
        config.iofsDockerDir === '' ? this.#base : join(config.iofsDockerDir, basename(this.#base)),
      areMountsShared: this.#areMountsShared(),
      onRemoveFailed: reason => onNotice(`cannot remove a socket directory: ${reason}`),
    }).catch(cause => {
      this.#dirs = undefined
      throw cause
    })
    return this.#dirs
  }
}

function instanceOf(id: string, container: Container, socketPath: string): Instance {
  return {
    id,
    // A container on a remote daemon has no local pid.
    pid: container.pid ?? 0,
    connect: limits => new Client(socketPath, limits),
    exited: container.removed,
    stop: graceMs => container.stop(graceMs),
    memoryBytes: () => containerMemoryBytes(container.pid),
    cpuMs: () => containerCpuMs(container.pid),
    pause: () => container.pause(),
    resume: () => container.resume(),
  }
}
