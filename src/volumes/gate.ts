/** Everything that mounts a volume starts through its gate, which can stop or freeze all of it. */
import { FndError } from '../base/errors.ts'
import { Serial } from '../base/serial.ts'
import type { VolumeMount, VolumeWriter } from '../exec/volume.ts'

export class VolumeGate {
  readonly #onChange: () => void
  /** With the time that each gets to stop. */
  readonly #writers = new Map<VolumeWriter, number>()
  /** Nothing starts during a freeze. */
  readonly #turns = new Serial()
  #version: string | undefined
  #closings = 0
  /** Whether anything may have written since this was last cleared. */
  wasUsed = true

  constructor(onChange: () => void = () => undefined) {
    this.#onChange = onChange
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
    this.#onChange()
  }

  /** Returns the right to start writers, which lasts until the gate is next closed. */
  pass(graceMs: number): VolumeMount['start'] {
    const closings = this.#closings
    return start =>
      this.#turns.run(async () => {
        if (closings !== this.#closings) throw new FndError('volume-busy')
        const writer = await start()
        this.wasUsed = true
        this.#writers.set(writer, graceMs)
        void writer.released.then(() => this.#writers.delete(writer))
        if (closings !== this.#closings) await writer.stop(0)
        return writer
      })
  }

  /** Resolves when nothing writes. `drain` lets instances finish first. */
  async close(drain?: () => Promise<void>): Promise<void> {
    this.open(undefined)
    await drain?.()
    this.#closings += 1
    await this.#turns.settled()
    await Promise.all(Array.from(this.#writers, ([writer, graceMs]) => writer.stop(graceMs)))
  }

  kill(): void {
    this.#closings += 1
    for (const writer of this.#writers.keys()) void writer.stop(0)
    this.open(undefined)
  }

  frozen(task: () => Promise<void>): Promise<void> {
    return this.#turns.run(async () => {
      await using thaws = new AsyncDisposableStack()
      for (const writer of [...this.#writers.keys()]) thaws.use(await writer.freeze())
      await task()
    })
  }
}
