/**
 * One container from its creation to its removal. Its output is read from the stream that is
 * attached before it starts, so none is missed and none is written to disk. When the stream closes,
 * the container is inspected to learn whether it or the daemon exited. A container that outlives
 * its daemon keeps serving calls through its socket, and is attached to again.
 */
// biome-ignore-all lint/style/noExcessiveLinesPerFile: its start, stop and removal share one state

import type { Socket } from 'node:net'
import type { Container as Handle } from 'dockerode'
import { systemClock } from '../../base/time/clock.ts'
import { resolvesWithin, withTimeout } from '../../base/time/wait.ts'
import type { Exit, OutputSink } from '../driver.ts'
import { signalName } from '../process/child.ts'
import type { HeldFiles } from '../service/held-files.ts'
import { CgroupFreezer } from './cgroup-freezer.ts'
import type { ServicePlan } from './container-spec.ts'
import { DockerError, type Engine } from './engine.ts'
import { isOperational, isUnavailable, reachesDaemon } from './failures.ts'
import { Frames, terminalOutput } from './frames.ts'
import { Freezer, type FreezerTarget } from './freezer.ts'
import { holdContainerFiles } from './held-files.ts'
import { findEffectiveSignal } from './service/process-one.ts'
import { hasExitedOnHost, type ShellTarget, signalFromHost, stopBehindShell } from './signals.ts'
import type { ContainerStdio } from './stdio/container-stdio.ts'
import { isInContainer } from './usage.ts'

export interface ContainerOptions {
  readonly engine: Engine
  readonly instanceId: string
  /** Docker's container id. */
  readonly id: string
  readonly output: OutputSink
  /** Receives stdout instead of `output`, for the stdio formats; there is a stdin then. */
  readonly stdout: ContainerStdio | undefined
  readonly service?: Pick<ServicePlan, 'stopSignal' | 'input' | 'hasTerminal'> | undefined
  /** The creation time of a container that an earlier process of fnd has created. */
  readonly createdMs?: number
  /**
   * If set, the container gets its stop signal even when the daemon is unresponsive, and does not
   * count as removed while it may still write.
   */
  readonly alwaysStopsGracefully?: boolean
}

interface State {
  readonly Running: boolean
  readonly Paused: boolean
  readonly Pid: number
  readonly ExitCode: number
  readonly OOMKilled: boolean
  readonly Error: string
}

const tailBytesMax = 2048
/** Exit codes above this encode the signal that killed the process, as in tini and shells. */
const signalBase = 128
const sigkill = 9
const removeTimeoutMs = 20_000
/** The daemon may report an exit only a moment after the stream has closed. */
const settlePolls = 60
const attachAgainMs = 1000
/** The poll interval while the daemon is down, when a poll costs no request. */
const downPollMs = 200
const requestTimeoutMs = 5000
const exitStatusWaitMs = 500
const killTimeoutMs = 5000
/** How long the daemon gets to kill a container that holds state, before fnd does so itself. */
const hostKillAfterMs = 1000
const oomSettleMs = 50
const oomSettlePolls = 10
const decoder = new TextDecoder()

export class Container {
  readonly id: string
  /**
   * Settles when the container is removed, is unknown to the daemon, or has stopped while `isHeld`.
   * Never rejects.
   */
  readonly removed: Promise<Exit>
  /** Why the container is being stopped. Set by the code that manages its volume. */
  stopReason: string | undefined
  /** The container still runs, because fnd had to exit before it could send the stop signal. */
  isAbandoned = false
  /** fnd began to stop the running container, so the exit code says nothing about its work. */
  wasAskedToStop = false
  readonly #options: ContainerOptions
  readonly #settle: (exit: Exit) => void
  #stream: Socket | undefined
  #stdin: Socket | undefined
  #tail = ''
  #exit: Exit | undefined
  #removing: Promise<void> | undefined
  #isKilled = false
  #hasStarted = false
  readonly #freezer: Freezer
  #isDetached = false
  #hasServed = false
  #pid: number | undefined
  #holds = 0
  #isLeftRunning = false
  readonly createdMs: number
  readonly #exited = Promise.withResolvers<Exit>()

  constructor(options: ContainerOptions) {
    this.#options = options
    this.id = options.id
    this.createdMs = options.createdMs ?? Date.now()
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
  }

  /** Whether an earlier process of fnd has started the container. */
  get isAdopted(): boolean {
    return this.#options.createdMs !== undefined
  }

  /** The last bytes of its stderr and stdout, for the error of a failed start. */
  get tail(): string {
    return this.#tail.trim()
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

  get stdin(): Socket | undefined {
    return this.#stdin
  }

  /** Rejects with `FndError` or `DockerRefusal`; the caller must then remove the container. */
  async start(): Promise<void> {
    await this.#attach()
    if (this.#options.stdout ?? this.#options.service?.input) await this.#attachStdin()
    await this.#request(handle => handle.start())
    this.#hasStarted = true
  }

  /** Like `start`, for a container that an earlier process of fnd has started. */
  async attachToRunning(isPaused: boolean): Promise<void> {
    this.#hasStarted = true
    this.#freezer.isPaused = isPaused
    if (isPaused) await this.fetchPid().then(() => this.resume())
    await this.#attach()
    // The stream of a container that has just exited would stay open.
    const state = await this.#stateNow()
    if (state === 'gone') await this.#onMissing()
    else if (state !== 'unknown' && !state.Running) await this.#onExit(state)
  }

  /**
   * From now on, `stop` and `remove` only wait for the container to exit by itself. Freezing still
   * works.
   */
  leaveRunning(): void {
    this.#isLeftRunning = this.#hasStarted && this.#removing === undefined
  }

  get isLeftRunning(): boolean {
    return this.#isLeftRunning && this.#exit === undefined
  }

  /** Closes fnd's connection to a container that is left running. */
  async detach(): Promise<void> {
    if (this.#freezer.isPaused) await this.requestIfRunning(handle => handle.unpause())
    this.#isDetached = true
    const stream = this.#stream
    this.#stream = undefined
    stream?.destroy()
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
      if (!this.isHeld) void this.#removing?.then(() => this.delete())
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
      note: line => void this.#deliver('stderr', Buffer.from(line)),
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
    const end = () => (this.isHeld ? reachesDaemon(this.#kill()) : this.delete())
    await (this.#isKilled && this.#options.alwaysStopsGracefully ? this.#confirm(end) : end())
    this.#release()
  }

  /** Repeats `end` until it is certain that the container has stopped, or until fnd has to exit. */
  async #confirm(end: () => Promise<boolean>): Promise<void> {
    for (;;) {
      const ending = end()
      if (await withTimeout(systemClock, ending, hostKillAfterMs)) return
      signalFromHost(this, 'SIGKILL')
      if ((await ending) || hasExitedOnHost(this) || !this.#options.engine.isAwaited) return
      await Bun.sleep(downPollMs)
    }
  }

  #release(): void {
    this.#stream?.destroy()
    this.#stdin?.destroy()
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

  async freeze(): Promise<AsyncDisposable> {
    const thaw = new AsyncDisposableStack()
    try {
      await this.pause()
      thaw.defer(() => this.#freezer.thaw())
    } catch (cause) {
      // A container that has just exited cannot be paused, but it writes nothing more either.
      if (!(await resolvesWithin(systemClock, this.exited, exitStatusWaitMs))) throw cause
    }
    return thaw
  }

  get freezer(): Pick<Freezer, 'requests' | 'lock' | 'onOutage'> {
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

  async #openStream(streams: { stdin: boolean; stdout: boolean; stderr: boolean }) {
    const options = { ...streams, stream: true, hijack: true }
    return (await this.#request(handle => handle.attach(options))) as unknown as Socket
  }

  /**
   * Input has a connection of its own. A write to a program that has exited fails, and that closes
   * the connection together with any output that was not read yet.
   */
  async #attachStdin(): Promise<void> {
    const stream = await this.#openStream({ stdin: true, stdout: false, stderr: false })
    if (this.#removing !== undefined) return void stream.destroy()
    // The writer gets the error too.
    this.#stdin = stream.on('error', () => undefined).resume()
  }

  async #attach(): Promise<void> {
    const stream = await this.#openStream({ stdin: false, stdout: true, stderr: true })
    if (this.#removing !== undefined) return void stream.destroy()
    this.#stream = stream
    const frames = this.#options.service?.hasTerminal ? terminalOutput : new Frames()
    const waits: Promise<void>[] = []
    const deliver = (name: 'stdout' | 'stderr', piece: Uint8Array) => {
      const wait = this.#deliver(name, piece)
      if (wait !== undefined) waits.push(wait)
    }
    stream.on('data', (chunk: Buffer) => {
      // The output of a terminal has no frames.
      if (this.#options.service?.input === 'terminal') deliver('stdout', chunk)
      else frames.push(chunk, deliver)
      if (waits.length === 0) return
      stream.pause()
      void Promise.all(waits.splice(0)).then(() => stream.resume())
    })
    // An error is followed by `close`, which handles it.
    stream.on('error', () => undefined)
    stream.on('close', () => void this.#onStreamClosed(stream))
    stream.on('end', () => void this.#onStreamClosed(stream))
  }

  #deliver(name: 'stdout' | 'stderr', piece: Uint8Array): Promise<void> | undefined {
    const { output, stdout, instanceId } = this.#options
    if (name === 'stdout' && stdout !== undefined) return stdout.receive(piece)
    if (!this.#hasServed) {
      this.#tail = (this.#tail + decoder.decode(piece)).slice(-tailBytesMax)
    }
    return output.output(instanceId, name, piece) ?? undefined
  }

  /** Stops keeping `tail`, which is only needed for a failed start. */
  markServing(): void {
    this.#hasServed = true
    this.#tail = ''
  }

  /** Finds out why the stream closed. */
  async #onStreamClosed(stream: Socket): Promise<void> {
    if (this.#stream !== stream || this.#removing !== undefined) return
    this.#stream = undefined
    stream.destroy()
    if (this.#hasStarted) this.#options.stdout?.end()
    let wasDown = false
    for (let polls = 0; this.#removing === undefined; polls += 1) {
      const state = await this.#stateNow()
      if (state === 'gone') return this.#onMissing()
      if (state !== 'unknown' && !state.Running && this.#hasStarted) return this.#onExit(state)
      const isSettled = wasDown || polls >= settlePolls
      if (state !== 'unknown' && isSettled) return this.#attachAgain(wasDown ? 0 : attachAgainMs)
      wasDown = state === 'unknown'
      await Bun.sleep(wasDown ? downPollMs : Math.min(50, polls + 1))
    }
  }

  async #attachAgain(delayMs: number): Promise<void> {
    // A lost part of a response cannot be recovered.
    if (this.#options.stdout !== undefined) return this.remove()
    // A function may close its own output; then the stream closes again, and this repeats.
    await Bun.sleep(delayMs)
    if (this.#removing !== undefined) return
    try {
      await this.#attach()
    } catch (cause) {
      if (!isOperational(cause)) throw cause
      const stream = { destroy: () => undefined } as unknown as Socket
      this.#stream = stream
      await this.#onStreamClosed(stream)
    }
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
