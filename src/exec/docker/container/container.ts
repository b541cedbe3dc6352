/**
 * The life cycle of one container: its start, pauses, stop and removal. Its input and output belong
 * to container-streams.ts, which also notices when the container exits.
 */

import type { Container as Handle } from 'dockerode'
import { systemClock } from '../../../base/time/clock.ts'
import { resolvesWithin, withTimeout } from '../../../base/time/wait.ts'
import type { Exit } from '../../driver.ts'
import { signalName } from '../../process/child.ts'
import type { HeldFiles } from '../../service/held-files.ts'
import { DockerError, type Engine } from '../daemon/engine.ts'
import { isOperational, isUnavailable, reachesDaemon } from '../daemon/failures.ts'
import { holdContainerFiles } from '../files/held-files.ts'
import { isInContainer } from '../resources/usage.ts'
import { findEffectiveSignal } from '../service/process-one.ts'
import { CgroupFreezer } from './cgroup-freezer.ts'
import type { ServicePlan } from './container-spec.ts'
import {
  ContainerStreams,
  downPollMs,
  type ExitCheck,
  type StreamOptions,
} from './container-streams.ts'
import { Freezer, type FreezerTarget } from './freezer.ts'
import { hasExitedOnHost, type ShellTarget, signalFromHost, stopBehindShell } from './signals.ts'

export interface ContainerOptions extends StreamOptions {
  readonly engine: Engine
  /** Docker's container id. */
  readonly id: string
  readonly service?: Pick<ServicePlan, 'stopSignal' | 'input' | 'hasTerminal'> | undefined
  /** The creation time of a container that an earlier process of fnd has created. */
  readonly createdMs?: number
  /**
   * If set, the container gets its stop signal even when the daemon is unresponsive, and does not
   * count as removed while it may still write.
   */
  readonly alwaysStopsGracefully?: boolean
  /** The creation time of a stopped container that is started again. */
  readonly firstCreatedMs?: number | undefined
  /** Runs between the container's exit and its deletion, and resolves to true to prevent that. */
  readonly onStopped?: ((container: Container) => Promise<boolean>) | undefined
}

interface State {
  readonly Running: boolean
  readonly Paused: boolean
  readonly Pid: number
  readonly ExitCode: number
  readonly OOMKilled: boolean
  readonly Error: string
}

/** Exit codes above this encode the signal that killed the process, as in tini and shells. */
const signalBase = 128
const sigkill = 9
const removeTimeoutMs = 20_000
const requestTimeoutMs = 5000
const exitStatusWaitMs = 500
const stoppedPattern = /stopped container|not running/
const killTimeoutMs = 5000
/** How long the daemon gets to kill a container that holds state, before fnd does so itself. */
const hostKillAfterMs = 1000
const oomSettleMs = 50
const oomSettlePolls = 10

export class Container {
  readonly id: string
  readonly streams: ContainerStreams
  /**
   * Settles when the container is removed, is unknown to the daemon, or has stopped while `isHeld`
   * or `isKept`. Never rejects.
   */
  readonly removed: Promise<Exit>
  /** Why the container is being stopped. Set by the code that manages its volume. */
  stopReason: string | undefined
  /** The container still runs, because fnd had to exit before it could send the stop signal. */
  isAbandoned = false
  /** fnd began to stop the running container, so the exit code says nothing about its work. */
  wasAskedToStop = false
  /** The container has stopped, and stays at the daemon for a later start. */
  isKept = false
  readonly #options: ContainerOptions
  readonly #settle: (exit: Exit) => void
  #exit: Exit | undefined
  #removing: Promise<void> | undefined
  #isKilled = false
  #hasStarted = false
  readonly #freezer: Freezer
  #isDetached = false
  #pid: number | undefined
  #holds = 0
  #isLeftRunning = false
  readonly createdMs: number
  readonly #exited = Promise.withResolvers<Exit>()

  constructor(options: ContainerOptions) {
    this.#options = options
    this.id = options.id
    this.createdMs = options.createdMs ?? options.firstCreatedMs ?? Date.now()
    const { promise, resolve } = Promise.withResolvers<Exit>()
    this.removed = promise
    this.#settle = resolve
    const target: FreezerTarget = {
      cgroup: new CgroupFreezer(this),
      engine: options.engine,
      request: (act, timeoutMs) => this.#request(act, timeoutMs),
      isPausedNow: async () => {
        const state = await this.#stateNow()
        return state === 'unknown' ? undefined : state !== 'gone' && state.Paused
      },
      isOver: () => this.#hasEnded || this.#isDetached,
      remove: () => this.remove(),
    }
    this.#freezer = new Freezer(target, !options.alwaysStopsGracefully)
    this.streams = new ContainerStreams(options, {
      request: act => this.#request(act),
      hasStarted: () => this.#hasStarted,
      isRemoving: () => this.#removing !== undefined,
      checkExit: () => this.#checkExit(),
      remove: () => this.remove(),
    })
  }

  /** Whether an earlier process of fnd has started the container. */
  get isAdopted(): boolean {
    return this.#options.createdMs !== undefined
  }

  /** Set once the container has exited or was removed. */
  get exit(): Exit | undefined {
    return this.#exit
  }

  /** Settles when the main process has exited; the container may still exist. */
  get exited(): Promise<Exit> {
    return this.#exited.promise
  }

  /** The pid of its init process; undefined before `fetchPid`, on another host, or after exit. */
  get pid(): number | undefined {
    return this.#exit === undefined ? this.#pid : undefined
  }

  /** Rejects with `FndError` or `DockerRefusal`; the caller must then remove the container. */
  async start(): Promise<void> {
    await this.streams.attach()
    if (this.#options.stdout ?? this.#options.service?.input) await this.streams.attachStdin()
    await this.#request(handle => handle.start())
    this.#hasStarted = true
  }

  /** Like `start`, for a container that an earlier process of fnd has started. */
  async attachToRunning(isPaused: boolean): Promise<void> {
    this.#hasStarted = true
    this.#freezer.isPaused = isPaused
    await this.fetchPid()
    if (isPaused) await this.resume()
    else this.#freezer.thawLeftover()
    await this.streams.attach()
    // The stream of a container that has just exited would stay open.
    await this.#checkExit()
  }

  /**
   * From now on, `stop` and `remove` only wait for the container to exit by itself. Freezing still
   * works.
   */
  leaveRunning(): void {
    this.#isLeftRunning = (this.#hasStarted || this.isAdopted) && this.#removing === undefined
  }

  get isLeftRunning(): boolean {
    return this.#isLeftRunning && this.#exit === undefined
  }

  /** Closes fnd's connection to a container that is left running. */
  async detach(): Promise<void> {
    if (this.#freezer.isPaused) await this.requestIfRunning(handle => handle.unpause())
    this.#isDetached = true
    this.streams.detach()
  }

  /**
   * Fetches the pid. That costs a request, so it runs while the function starts. A function works
   * even if the daemon is unresponsive, so this rejects only for bugs.
   */
  async fetchPid(): Promise<void> {
    const state = await this.#stateNow()
    if (typeof state !== 'object' || !state.Running) return
    if (isInContainer(state.Pid, this.id)) this.#pid = state.Pid
  }

  /** Whether the daemon must keep the container's files, even after `remove`. */
  get isHeld(): boolean {
    return this.#holds > 0
  }

  /**
   * Keeps the container's files until the result is disposed of. Undefined if fnd cannot read them.
   */
  holdFiles(): HeldFiles | undefined {
    const { id, pid } = this
    if (pid === undefined || this.#removing !== undefined) return undefined
    const files = holdContainerFiles({ id, pid, createdMs: this.createdMs }, () => {
      this.#holds -= 1
      if (!this.isHeld) void this.#removing?.then(() => this.isKept || this.delete())
    })
    if (files !== undefined) this.#holds += 1
    return files
  }

  /**
   * Sends the stop signal, then SIGKILL after `graceMs`. Resolves when the container is removed.
   */
  async stop(graceMs: number): Promise<void> {
    if (graceMs > 0 && !this.#hasEnded && !this.isLeftRunning) {
      this.wasAskedToStop = true
      const leftMs = await this.#deliverStopSignal(graceMs)
      if (leftMs === undefined) this.#abandon()
      else await withTimeout(systemClock, this.exited, Math.max(0, leftMs))
    }
    await this.remove()
  }

  #abandon(): void {
    if (this.#removing !== undefined) return
    this.isAbandoned = true
    this.#removing = Promise.resolve()
    this.#release()
  }

  get #hasEnded(): boolean {
    return this.#exit !== undefined || this.#removing !== undefined
  }

  /**
   * Returns how long to wait for its exit. Undefined if fnd has to exit before the signal could be
   * sent: the container then keeps running as after a crash, and the next run stops or adopts it.
   */
  async #deliverStopSignal(graceMs: number): Promise<number | undefined> {
    const { engine, service, alwaysStopsGracefully } = this.#options
    const signal = service?.stopSignal ?? 'SIGTERM'
    const untilMs = performance.now() + graceMs
    while (!this.#hasEnded) {
      try {
        return await this.#signalThroughDaemon(signal, graceMs)
      } catch (cause) {
        if (!isOperational(cause)) throw cause
        // The container has just exited. Its exit status arrives in a moment, and a removal before
        // that would lose it.
        if (!isUnavailable(cause)) return Math.min(graceMs, exitStatusWaitMs)
      }
      if (!alwaysStopsGracefully || hasExitedOnHost(this)) break
      if (!this.#freezer.isPaused && signalFromHost(this, signal)) return graceMs
      if (!engine.isAwaited && performance.now() >= untilMs) return undefined
      await Bun.sleep(downPollMs)
    }
    return 0
  }

  /** Returns what is left of `graceMs`. */
  async #signalThroughDaemon(signal: string, graceMs: number): Promise<number> {
    // Podman, and Docker for some images, would leave a paused container frozen for its whole grace
    // period.
    if (this.#freezer.isPaused) await this.resume()
    const leftMs = graceMs - (await this.#stopBehindShell(signal, graceMs))
    const { pid } = this
    const sent = {
      signal: this.#options.service && pid ? findEffectiveSignal(pid, signal) : signal,
    }
    if (!this.#hasEnded) await this.#request(handle => handle.kill(sent), killTimeoutMs)
    return leftMs
  }

  async #stopBehindShell(signal: string, graceMs: number): Promise<number> {
    if (this.#options.service === undefined) return 0
    if (this.pid === undefined && this.isAdopted) await this.fetchPid()
    if (this.pid === undefined) return 0
    const target: ShellTarget = {
      pid: this.pid,
      request: act => this.#freezer.lock.run(() => this.#request(act, killTimeoutMs)),
      hasEnded: () => this.#hasEnded,
      note: line => void this.streams.deliver('stderr', Buffer.from(line)),
    }
    return stopBehindShell(target, signal, graceMs)
  }

  /**
   * Removes the container, running or not. If the daemon is down it is abandoned: it has fnd's
   * label, so the sweep removes it when the daemon is back.
   */
  remove(): Promise<void> {
    if (this.isLeftRunning) return this.removed.then(() => undefined)
    this.#removing ??= this.#remove()
    return this.#removing
  }

  /**
   * Has the daemon delete the container with its files, held or not. False if the daemon is down.
   */
  delete(): Promise<boolean> {
    return reachesDaemon(
      this.#request(handle => handle.remove({ force: true, v: true }), removeTimeoutMs),
    )
  }

  async #kill(): Promise<void> {
    if (this.#exit !== undefined) return
    if (this.#freezer.isPaused) await this.resume()
    await this.#request(handle => handle.kill(), killTimeoutMs)
    await this.#request(handle => handle.wait(), removeTimeoutMs)
  }

  async #remove(): Promise<void> {
    this.#isKilled = this.#exit === undefined
    const { onStopped, alwaysStopsGracefully } = this.#options
    const end = () => (this.isHeld || onStopped ? reachesDaemon(this.#kill()) : this.delete())
    const isReached = await (this.#isKilled && alwaysStopsGracefully ? this.#confirm(end) : end())
    if (onStopped !== undefined) {
      this.isKept = await onStopped(this)
      if (isReached && !this.isKept && !this.isHeld) await this.delete()
    }
    this.#release()
  }

  /** Repeats `end` until it is certain that the container has stopped, or until fnd has to exit. */
  async #confirm(end: () => Promise<boolean>): Promise<boolean> {
    for (;;) {
      const ending = end()
      if (await withTimeout(systemClock, ending, hostKillAfterMs)) return true
      signalFromHost(this, 'SIGKILL')
      if (await ending) return true
      if (hasExitedOnHost(this) || !this.#options.engine.isAwaited) return false
      await Bun.sleep(downPollMs)
    }
  }

  #release(): void {
    this.streams.close()
    // A container that never ran has no output: another may be started in its place.
    if (this.#hasStarted) this.#options.stdout?.end()
    this.#setExit({ code: null, signal: 'SIGKILL', outOfMemory: false })
    this.#settle(this.#exit ?? { code: null, signal: 'SIGKILL', outOfMemory: false })
  }

  pause(): Promise<void> {
    return this.#freezer.pause()
  }

  resume(): Promise<void> {
    return this.#freezer.resume()
  }

  get released(): Promise<Exit> {
    return this.removed
  }

  async freeze(isFrequent = false): Promise<AsyncDisposable> {
    const frozen = isFrequent ? await this.#freezer.freezeDirectly() : undefined
    if (frozen !== undefined) return frozen
    const thaw = new AsyncDisposableStack()
    try {
      await this.pause()
      thaw.defer(() => this.#freezer.thaw())
    } catch (cause) {
      // A container that has just exited cannot be paused, but it writes nothing more either.
      // A busy daemon reports the exit seconds after it has refused the pause for that reason.
      const { message, detail = '' } = Object(cause)
      const waitMs = stoppedPattern.test(message + detail) ? removeTimeoutMs : exitStatusWaitMs
      if (!(await resolvesWithin(systemClock, this.exited, waitMs))) throw cause
    }
    return thaw
  }

  get freezer(): Pick<Freezer, 'longPauses' | 'lock' | 'onOutage'> {
    return this.#freezer
  }

  get isActive(): boolean {
    return !this.#freezer.isPaused && this.#exit === undefined
  }

  setCpuShares(shares: number): Promise<void> {
    return this.requestIfRunning(handle => handle.update({ CpuShares: shares }))
  }

  /** For a request that no longer matters once the container or the daemon is gone. */
  async requestIfRunning(act: (handle: Handle) => Promise<unknown>): Promise<void> {
    if (this.#removing !== undefined) return
    try {
      await this.#request(act, requestTimeoutMs)
    } catch (cause) {
      // The container has exited meanwhile, or the daemon is down or does not support the request.
      if (!isOperational(cause)) throw cause
    }
  }

  /** Asks the daemon whether the container has exited, and if so records that and removes it. */
  async #checkExit(): Promise<ExitCheck> {
    const state = await this.#stateNow()
    if (state === 'unknown') return 'unknown'
    if (state === 'gone') await this.#onMissing()
    else if (!state.Running && this.#hasStarted) await this.#onExit(state)
    else return 'not-exited'
    return 'exited'
  }

  async #stateNow(): Promise<State | 'gone' | 'unknown'> {
    try {
      return (await this.#inspect()) ?? 'gone'
    } catch (cause) {
      if (!isOperational(cause)) throw cause
      return 'unknown'
    }
  }

  /** Undefined when the daemon knows no such container. */
  async #inspect(): Promise<State | undefined> {
    try {
      return (await this.#request(handle => handle.inspect())).State as State
    } catch (cause) {
      if (cause instanceof DockerError && cause.statusCode === 404) return undefined
      throw cause
    }
  }

  #request<T>(act: (handle: Handle) => Promise<T>, timeoutMs?: number): Promise<T> {
    return this.#options.engine.request(docker => act(docker.getContainer(this.id)), timeoutMs)
  }

  async #onExit(state: State): Promise<void> {
    let final = state
    for (let polls = 0; polls < oomSettlePolls; polls += 1) {
      if (final.ExitCode !== signalBase + sigkill || final.OOMKilled || this.#isKilled) break
      // The kernel's report of an OOM kill can arrive after that of the exit.
      await Bun.sleep(oomSettleMs)
      const again = await this.#stateNow()
      if (typeof again === 'object') final = again
    }
    const { ExitCode, OOMKilled } = final
    const isSignal = ExitCode > signalBase && ExitCode < signalBase + 65
    // Docker keeps `OOMKilled` after the kill of any process, even if the container has run on.
    const hasObeyedStop = this.wasAskedToStop && ExitCode !== signalBase + sigkill
    this.#setExit({
      code: isSignal ? null : ExitCode,
      signal: isSignal ? signalName(ExitCode - signalBase) : null,
      outOfMemory: OOMKilled && !this.#isKilled && !hasObeyedStop,
    })
    this.#options.stdout?.end()
    await this.remove()
  }

  /** The container was removed outside of fnd. */
  async #onMissing(): Promise<void> {
    this.#setExit({ code: null, signal: 'SIGKILL', outOfMemory: false })
    await this.remove()
  }

  #setExit(exit: Exit): void {
    if (this.#exit !== undefined) return
    this.#exit = exit
    this.#exited.resolve(exit)
  }
}
