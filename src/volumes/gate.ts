/** Everything that mounts a volume starts through its gate, which can stop or freeze all of it. */
import { FndError } from '../base/errors.ts'
import { Serial } from '../base/serial.ts'
import type { VolumeMount, VolumeWriter } from '../exec/files/volume.ts'

export const closeReasons = {
  version: 'a deploy, restart or other change needs its volume',
  release: 'the release command of a deploy needs its volume',
  copy: 'files are being copied into its volume',
  removal: 'files are being removed from its volume',
  reading: 'its volume is being copied, and the disk has no room for a snapshot',
  move: 'its volume is moving to another node',
  restore: 'its volume is being restored',
  shutdown: 'its node is shutting down',
  lost: 'its node may no longer write to its volume',
  missing: 'the directory of its volume is missing',
  full: 'its volume is full; see fnd volumes',
  diskFull: 'the disk of its volume is full; see fnd volumes',
} as const

export interface GateObserver {
  onChange(): void
  /** Its writers are about to be killed. */
  onKill(reason: string): void
}

export class VolumeGate {
  readonly #observer: GateObserver | undefined
  /** With the time that each gets to stop. */
  readonly #writers = new Map<VolumeWriter, number>()
  /** Nothing starts during a freeze. */
  readonly #turns = new Serial()
  #version: string | undefined
  #closings = 0
  /** Whether anything may have written since this was last cleared. */
  wasUsed = true
  /** The reason of the last closing. It completes a sentence that ends in "because". */
  whyClosed: string | undefined

  constructor(observer?: GateObserver) {
    this.#observer = observer
  }

  /** The version that may run. Undefined while the gate is closed. */
  get version(): string | undefined {
    return this.#version
  }

  get hasWriters(): boolean {
    return this.#writers.size > 0
  }

  open(version: string | undefined): void {
    if (version === this.#version) return
    this.#version = version
    this.#observer?.onChange()
  }

  /** Returns the right to start writers, which lasts until the gate is next closed. */
  pass(graceMs: number): VolumeMount['start'] {
    const closings = this.#closings
    return start =>
      this.#turns.run(async () => {
        if (closings !== this.#closings) throw new FndError('volume-busy')
        const writer = await start()
        this.add(writer, graceMs)
        if (closings !== this.#closings) await this.#stop(writer, 0)
        return writer
      })
  }

  /** Registers a writer that is running already. */
  add(writer: VolumeWriter, graceMs: number): void {
    this.wasUsed = true
    this.#writers.set(writer, graceMs)
    void writer.released.then(() => this.#writers.delete(writer))
  }

  /** Resolves when nothing writes. `drain` lets instances finish first. */
  async close(reason: string, drain?: () => Promise<void>): Promise<void> {
    this.whyClosed = reason
    this.open(undefined)
    await drain?.()
    this.#closings += 1
    await this.#turns.settled()
    await Promise.all(Array.from(this.#writers, ([writer, graceMs]) => this.#stop(writer, graceMs)))
  }

  kill(reason: string): void {
    this.whyClosed = reason
    if (this.hasWriters) this.#observer?.onKill(reason)
    this.#closings += 1
    for (const writer of this.#writers.keys()) void this.#stop(writer, 0)
    this.open(undefined)
  }

  #stop(writer: VolumeWriter, graceMs: number): Promise<void> {
    writer.stopReason ??= this.whyClosed
    return writer.stop(graceMs)
  }

  frozen(task: () => Promise<void>): Promise<void> {
    return this.#turns.run(async () => {
      await using thaws = new AsyncDisposableStack()
      for (const writer of [...this.#writers.keys()]) thaws.use(await writer.freeze())
      await task()
    })
  }
}
