/**
 * Simulates the disk of one process, which has latency and may be slow, full or failing. After an
 * error other than a full disk, later writes appear to succeed but are lost (as after a failed
 * fsync on Linux).
 */
import type { Process } from './clock.ts'
import type { DiskOptions } from './options.ts'
import type { Prng } from './prng.ts'
import type { World } from './world.ts'

/** Share of the writes during which a process may crash. */
const crashShare = 0.1

/** One disk write: `begin` and `keep` notify the medium, and `done` notifies the process. */
export interface DeviceWrite {
  readonly latencyMs: number
  /** From now until `keep`, a crash may keep any part of the write. */
  begin(): void
  /** Makes the write durable. */
  keep(): void
  done(error: Error | undefined): void
}

export class Device {
  readonly world: World
  readonly prng: Prng
  readonly process: Process
  /** An error was reported, so later results for this process are unreliable. */
  isBroken = false
  #inProgress = 0
  readonly #options: () => DiskOptions
  readonly #failpoint: (where: string) => void

  constructor(
    world: World,
    process: Process,
    options: () => DiskOptions,
    prng: Prng,
    failpoint: (where: string) => void,
  ) {
    this.world = world
    this.process = process
    this.#options = options
    this.prng = prng
    this.#failpoint = failpoint
  }

  /** `size` is the duration as a multiple of the shortest write. */
  latencyMs(size: number): number {
    const { slow, slowMaxMs, latencyMs } = this.#options()
    if (!this.prng.chance(slow)) return this.prng.exponential(latencyMs * size)
    this.world.count('fault: slow write')
    return this.prng.real() * slowMaxMs
  }

  write(kind: string, { latencyMs, begin, keep, done }: DeviceWrite): void {
    if (this.process.isOver) return
    this.#failpoint(`before ${kind}`)
    const end = (error: Error | undefined) =>
      this.later(latencyMs, () => {
        this.isBroken ||= error !== undefined
        this.#inProgress -= 1
        this.#failpoint(`after ${kind}`)
        done(error)
      })
    if (this.#inProgress > 0) this.world.count(`branch: ${kind} during another`)
    this.#inProgress += 1
    if (this.isBroken) {
      this.world.count('fault: false success after an error')
      return end(undefined)
    }
    begin()
    if (this.prng.chance(crashShare)) {
      this.later(latencyMs * 0.4, () => this.#failpoint(`during ${kind}`))
    }
    if (this.fails()) {
      this.world.count(`fault: ${kind} failed`)
      return end(new Error('EIO: input/output error, fdatasync'))
    }
    this.world.after(latencyMs * 0.8, () => {
      if (!this.process.isOver) keep()
    })
    end(undefined)
  }

  fails(): boolean {
    return this.prng.chance(this.#options().error)
  }

  later(latencyMs: number, run: () => void): void {
    this.world.after(latencyMs, () => this.process.dispatch(run))
  }
}

/** Returns the record or sector with one bit flipped. */
export function flipBit(bytes: Uint8Array, prng: Prng, from = 0, to = bytes.length): Uint8Array {
  const copy = bytes.slice()
  const at = prng.between(from, to - 1)
  copy[at] = (copy[at] ?? 0) ^ (1 << prng.below(8))
  return copy
}
