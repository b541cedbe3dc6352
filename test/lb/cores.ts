/** Simulates cores that all CPU-bound calls share equally. */
import type { EventQueue } from './agenda.ts'

export class Cores {
  readonly #agenda: EventQueue
  readonly #cpus: number
  /** The CPU time that a call would have had if it had run since the beginning. */
  #servedMs = 0
  #atMs = 0
  #busyMs = 0
  #sampledAtMs = 0
  #turn = 0
  readonly #calls: { untilMs: number; done: () => void }[] = []

  constructor(agenda: EventQueue, cpus: number) {
    this.#agenda = agenda
    this.#cpus = cpus
  }

  compute(workMs: number, done: () => void): void {
    this.#advance()
    this.#calls.push({ untilMs: this.#servedMs + workMs, done })
    this.#plan()
  }

  /** Returns the share of time that was busy since the last sample. */
  sample(): number {
    this.#advance()
    const { nowMs } = this.#agenda
    const share = this.#busyMs / (this.#cpus * Math.max(1e-9, nowMs - this.#sampledAtMs))
    this.#busyMs = 0
    this.#sampledAtMs = nowMs
    return Math.min(1, share)
  }

  #advance(): void {
    const { nowMs } = this.#agenda
    const used = Math.min(this.#cpus, this.#calls.length)
    this.#busyMs += used * (nowMs - this.#atMs)
    if (used > 0) this.#servedMs += ((nowMs - this.#atMs) * used) / this.#calls.length
    this.#atMs = nowMs
  }

  #plan(): void {
    this.#turn += 1
    const turn = this.#turn
    const first = this.#calls.reduce((a, b) => (b.untilMs < a.untilMs ? b : a), {
      untilMs: Number.POSITIVE_INFINITY,
      done: () => undefined,
    })
    const position = this.#calls.indexOf(first)
    if (position < 0) return
    const speed = Math.min(1, this.#cpus / this.#calls.length)
    this.#agenda.after(Math.max(0, (first.untilMs - this.#servedMs) / speed), () => {
      if (turn !== this.#turn) return
      this.#advance()
      this.#calls.splice(position, 1)
      this.#plan()
      first.done()
    })
  }
}
