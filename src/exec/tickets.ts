/**
 * Decides whether a call that was sent to a worker runs there or is recalled. The call carries a
 * number, its ticket, which also stands in memory that fnd shares with the worker. The worker takes
 * the ticket before it begins the call, fnd takes it to recall the call, and only one can succeed.
 * A function that writes to this memory can lose or repeat only its own calls.
 */

export const ticketHeader = 'fnd-ticket'
export const ticketsBytes = 4096
/** The descriptor by which a worker inherits the memory. */
export const ticketsFd = 3

/** The last word says whether the worker checks tickets. */
const slots = ticketsBytes / 4 - 1
const ticketMax = 2 ** 31 - 1

export class Tickets {
  readonly #words: Int32Array
  #last = 0

  /** Maps a file of `ticketsBytes`. The mapping outlives the descriptor. */
  constructor(fd: number) {
    this.#words = new Int32Array(Bun.mmap(`/proc/self/fd/${fd}`).buffer)
  }

  /** Whether every call passes the worker's check. Without that, none may be recalled. */
  get isChecked(): boolean {
    return Atomics.load(this.#words, slots) === 1
  }

  set isChecked(isChecked: boolean) {
    Atomics.store(this.#words, slots, Number(isChecked))
  }

  /** A new ticket, or 0 when there is none and the call cannot be recalled. */
  issue(): number {
    if (!this.isChecked) return 0
    const ticket = (this.#last % ticketMax) + 1
    this.#last = ticket
    return Atomics.compareExchange(this.#words, ticket % slots, 0, ticket) === 0 ? ticket : 0
  }

  /** True at most once for each issued ticket, across both processes. */
  take(ticket: number): boolean {
    return ticket > 0 && Atomics.compareExchange(this.#words, ticket % slots, ticket, 0) === ticket
  }
}
