/**
 * Decides whether a call that was sent to a runtime runs there or is recalled. The call carries a
 * number, its ticket, which is also stored in memory shared with the runtime. The runtime takes
 * the ticket before it begins the call, fnd takes it to recall the call, and only one can succeed.
 * The runtime also keeps there what fnd needs to know to stop it.
 * A function that writes to this memory can lose or repeat only its own calls.
 */

export const ticketHeader = 'fnd-ticket'
const slots = 1023
/** The words that follow the slots. */
const checkedAt = slots
export const [backgroundAt, exitsAt] = [slots + 1, slots + 2]
export const ticketsBytes = 4 * (exitsAt + 1)
/** The descriptor by which a runtime inherits the memory. */
export const ticketsFd = 3

const ticketMax = 2 ** 31 - 1

export class Tickets {
  readonly #words: Int32Array
  #last = 0

  /** Maps a file of `ticketsBytes`. The mapping outlives the descriptor. */
  constructor(fd: number) {
    this.#words = new Int32Array(Bun.mmap(`/proc/self/fd/${fd}`).buffer)
  }

  /** Whether every call passes the runtime's check. Without that, none may be recalled. */
  get isChecked(): boolean {
    return this.#words[checkedAt] === 1
  }

  set isChecked(isChecked: boolean) {
    this.#words[checkedAt] = Number(isChecked)
  }

  /** Promises that were given to `waitUntil` and have not settled. */
  get backgroundTasks(): number {
    return Atomics.load(this.#words, backgroundAt)
  }

  countBackgroundTask(change: 1 | -1): void {
    Atomics.add(this.#words, backgroundAt, change)
  }

  /** Whether the function has no handler for SIGTERM, so that the runtime exits on it at once. */
  get exitsOnSigterm(): boolean {
    return this.#words[exitsAt] === 1
  }

  set exitsOnSigterm(exits: boolean) {
    this.#words[exitsAt] = Number(exits)
  }

  /** A new ticket, or 0 when there is none and the call cannot be recalled. */
  issue(): number {
    if (!this.isChecked) return 0
    const ticket = (this.#last % ticketMax) + 1
    this.#last = ticket
    if (this.#words[slotOf(ticket)] !== 0) return 0
    // Only fnd fills slots, and sending the call orders this write before the runtime's read.
    this.#words[slotOf(ticket)] = ticket
    return ticket
  }

  /** True at most once for each issued ticket, across both processes. */
  take(ticket: number): boolean {
    const slot = slotOf(ticket)
    if (ticket === 0 || this.#words[slot] !== ticket) return false
    return Atomics.compareExchange(this.#words, slot, ticket, 0) === ticket
  }
}

/** Successive tickets lie in different cache lines, so that the two processes do not contend. */
function slotOf(ticket: number): number {
  return ((ticket % slots) * 16) % slots
}

let lineStart = { hundreds: -1, text: '' }
const lineEnds: string[] = []

/** Builds the header line from cached parts: formatting each number took 2% of a hot call. */
export function ticketLine(ticket: number): string {
  const rest = ticket % 100
  const hundreds = (ticket - rest) / 100
  if (lineStart.hundreds !== hundreds)
    lineStart = { hundreds, text: `${ticketHeader}: ${hundreds}` }
  lineEnds[rest] ??= `${rest}\r\n`.padStart(4, '0')
  return lineStart.text + lineEnds[rest]
}
