import type { Clock } from '../time/clock.ts'

/**
 * Fn's id format: 26 Crockford base32 characters that hold 128 bits, 48 of millisecond time, 48 of
 * machine, 32 of a counter, so that ids sort by creation. Clients treat them as opaque.
 */
const alphabet = '0123456789ABCDEFGHJKMNPQRSTVWXYZ'
export const idForm = new RegExp(`^[${alphabet}]{26}$`)

/** When an id was made, in milliseconds since 1970. */
export function timeOfId(id: string): number {
  let ms = 0
  for (let at = 0; at < 10; at++) ms = ms * 32 + alphabet.indexOf(id.charAt(at))
  return ms
}

export class IdSource {
  readonly #clock: Clock
  /** The 48 machine bits. */
  readonly #machine: bigint
  #counter: number
  /** The parts that rarely change are cached as text, because every call needs an id. */
  #start = ''
  #timeMs = -1
  #middle = ''
  #middleHigh = -1

  /** `seed` must be random, so that two processes on one machine never generate the same id. */
  constructor(clock: Clock, seed: { machine: bigint; counter: number }) {
    this.#clock = clock
    this.#machine = seed.machine & 0xffff_ffff_ffffn
    this.#counter = seed.counter >>> 0
  }

  next(): string {
    const nowMs = this.#clock.nowMs()
    this.#counter = (this.#counter + 1) >>> 0
    const last = this.#counter & 31
    if (nowMs !== this.#timeMs || last === 0) this.#renewStart(nowMs)
    return this.#start + alphabet.charAt(last)
  }

  /**
   * 26 characters hold 130 bits: ten for the time, ten for the machine and the counter's top two
   * bits, six for the rest of the counter. `#start` holds all characters but the last.
   */
  #renewStart(nowMs: number): void {
    const high = this.#counter >>> 30
    if (high !== this.#middleHigh) {
      this.#middleHigh = high
      this.#middle = middleText((this.#machine << 2n) | BigInt(high))
    }
    this.#timeMs = nowMs
    // `join` gives a flat string; `+` would give a rope that is traversed again for each id.
    this.#start = [timeText(nowMs), this.#middle, fiveText(this.#counter >>> 5)].join('')
  }
}

/** 48 bits in ten characters, in two halves, because JavaScript shifts 32 bits at most. */
function timeText(ms: number): string {
  return fiveText(Math.floor(ms / 2 ** 25)) + fiveText(ms % 2 ** 25)
}

/** 25 bits in five characters. */
function fiveText(bits: number): string {
  let text = ''
  for (let shift = 20; shift >= 0; shift -= 5) text += alphabet.charAt((bits >>> shift) & 31)
  return text
}

function middleText(bits: bigint): string {
  return fiveText(Number(bits >> 25n)) + fiveText(Number(bits & 0x1ff_ffffn))
}
