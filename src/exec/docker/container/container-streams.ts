/**
 * The input and output of one container. Output is read from a stream that is attached before the
 * container starts, so none is missed and none is written to disk. When the stream closes, the
 * container is inspected to learn whether it or the daemon exited. A container that outlives its
 * daemon keeps serving calls through its socket, and is attached to again.
 */

import type { Socket } from 'node:net'
import type { Container as Handle } from 'dockerode'
import type { OutputSink } from '../../driver.ts'
import { isOperational } from '../daemon/failures.ts'
import { Frames, terminalOutput } from '../daemon/frames.ts'
import type { ContainerStdio } from '../stdio/container-stdio.ts'
import type { ServicePlan } from './container-spec.ts'

export interface StreamOptions {
  readonly instanceId: string
  readonly output: OutputSink
  /** Receives stdout instead of `output`, for the stdio formats; there is a stdin then. */
  readonly stdout: ContainerStdio | undefined
  readonly service?: Pick<ServicePlan, 'input' | 'hasTerminal'> | undefined
}

/** `unknown`: the daemon does not respond. */
export type ExitCheck = 'exited' | 'not-exited' | 'unknown'

/** What the streams need of their container. */
interface StreamOwner {
  request<T>(act: (handle: Handle) => Promise<T>): Promise<T>
  hasStarted(): boolean
  isRemoving(): boolean
  /** Inspects the container, and handles its exit if it has exited. */
  checkExit(): Promise<ExitCheck>
  remove(): Promise<void>
}

const tailBytesMax = 2048
/** The daemon may report an exit only a moment after the stream has closed. */
const settlePolls = 60
const attachAgainMs = 1000
/** The poll interval while the daemon is down, when a poll costs no request. */
export const downPollMs = 200
const decoder = new TextDecoder()

export class ContainerStreams {
  readonly #options: StreamOptions
  readonly #container: StreamOwner
  #stream: Socket | undefined
  #stdin: Socket | undefined
  #tail = ''
  #hasServed = false

  constructor(options: StreamOptions, container: StreamOwner) {
    this.#options = options
    this.#container = container
  }

  /** The last bytes of stderr and stdout, for the error of a failed start. */
  get tail(): string {
    return this.#tail.trim()
  }

  get stdin(): Socket | undefined {
    return this.#stdin
  }

  async #openStream(streams: { stdin: boolean; stdout: boolean; stderr: boolean }) {
    const options = { ...streams, stream: true, hijack: true }
    return (await this.#container.request(handle => handle.attach(options))) as unknown as Socket
  }

  /**
   * Input has a connection of its own. A write to a program that has exited fails, and that closes
   * the connection together with any output that was not read yet.
   */
  async attachStdin(): Promise<void> {
    const stream = await this.#openStream({ stdin: true, stdout: false, stderr: false })
    if (this.#container.isRemoving()) return void stream.destroy()
    // The writer gets the error too.
    this.#stdin = stream.on('error', () => undefined).resume()
  }

  async attach(): Promise<void> {
    const stream = await this.#openStream({ stdin: false, stdout: true, stderr: true })
    if (this.#container.isRemoving()) return void stream.destroy()
    this.#stream = stream
    const frames = this.#options.service?.hasTerminal ? terminalOutput : new Frames()
    const waits: Promise<void>[] = []
    const deliver = (name: 'stdout' | 'stderr', piece: Uint8Array) => {
      const wait = this.deliver(name, piece)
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

  deliver(name: 'stdout' | 'stderr', piece: Uint8Array): Promise<void> | undefined {
    const { output, stdout, instanceId } = this.#options
    if (name === 'stdout' && stdout !== undefined) return stdout.receive(piece)
    if (!this.#hasServed) {
      this.#tail = (this.#tail + decoder.decode(piece)).slice(-tailBytesMax)
    }
    return output.output(instanceId, name, piece) ?? undefined
  }

  /** Closes the output without looking for an exit, because the container is left running. */
  detach(): void {
    const stream = this.#stream
    this.#stream = undefined
    stream?.destroy()
  }

  close(): void {
    this.#stream?.destroy()
    this.#stdin?.destroy()
  }

  /** Stops keeping `tail`, which is only needed for a failed start. */
  markServing(): void {
    this.#hasServed = true
    this.#tail = ''
  }

  /** Finds out why the stream closed. */
  async #onStreamClosed(stream: Socket): Promise<void> {
    if (this.#stream !== stream || this.#container.isRemoving()) return
    this.#stream = undefined
    stream.destroy()
    if (this.#container.hasStarted()) this.#options.stdout?.end()
    let wasDown = false
    for (let polls = 0; !this.#container.isRemoving(); polls += 1) {
      const state = await this.#container.checkExit()
      if (state === 'exited') return
      const isSettled = wasDown || polls >= settlePolls
      if (state !== 'unknown' && isSettled) return this.#attachAgain(wasDown ? 0 : attachAgainMs)
      wasDown = state === 'unknown'
      await Bun.sleep(wasDown ? downPollMs : Math.min(50, polls + 1))
    }
  }

  async #attachAgain(delayMs: number): Promise<void> {
    // A lost part of a response cannot be recovered.
    if (this.#options.stdout !== undefined) return this.#container.remove()
    // A function may close its own output; then the stream closes again, and this repeats.
    await Bun.sleep(delayMs)
    if (this.#container.isRemoving()) return
    try {
      await this.attach()
    } catch (cause) {
      if (!isOperational(cause)) throw cause
      const stream = { destroy: () => undefined } as unknown as Socket
      this.#stream = stream
      await this.#onStreamClosed(stream)
    }
  }
}
