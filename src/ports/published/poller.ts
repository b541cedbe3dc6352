/**
 * Serves the sockets of one service, with a fixed amount of work in each turn of the event loop.
 * Whatever exceeds that waits in the kernel, or is dropped there at no cost to fnd.
 */
import { contain } from '../../base/faults.ts'
import { EPOLL_CTL_ADD, EPOLL_CTL_DEL, EPOLLIN, O_CLOEXEC } from '../../linux/constants.ts'
import { whenReadable } from '../../linux/readable.ts'
import { mustSyscall, syscall } from '../../linux/syscall.ts'

/** May do `budget` units of work. Passing on one datagram is one unit. */
export type OnReadable = (budget: number) => void

export const unit = { operation: 'relaying a published port' }

const budgetPerTurn = 64
const eventsMax = 16
/** `struct epoll_event` is packed only on x64. */
const [eventWords, dataWord] = process.arch === 'x64' ? [3, 1] : [4, 2]

export class Poller {
  readonly #handlers = new Map<number, OnReadable>()
  readonly #events = new Int32Array(eventsMax * eventWords)
  /** The epoll descriptor, which is open only while the poller has sockets. */
  #epoll: number | undefined
  #cancelWait: (() => void) | undefined

  /** Throws `SyscallError`. */
  add(fd: number, onReadable: OnReadable): void {
    this.#epoll ??= mustSyscall('epoll_create1', O_CLOEXEC)
    const event = Int32Array.of(EPOLLIN, 0, 0, 0)
    event[dataWord] = fd
    mustSyscall('epoll_ctl', this.#epoll, EPOLL_CTL_ADD, fd, event)
    this.#handlers.set(fd, onReadable)
    this.#wait()
  }

  remove(fd: number): void {
    if (!this.#handlers.delete(fd) || this.#epoll === undefined) return
    syscall('epoll_ctl', this.#epoll, EPOLL_CTL_DEL, fd, 0)
    if (this.#handlers.size > 0) return
    this.#cancelWait?.()
    syscall('close', this.#epoll)
    this.#epoll = this.#cancelWait = undefined
  }

  #wait(): void {
    if (this.#epoll !== undefined) this.#cancelWait ??= whenReadable(this.#epoll, this.#serve)
  }

  readonly #serve = (): void => {
    this.#cancelWait = undefined
    const count = syscall('epoll_pwait', this.#epoll ?? -1, this.#events, eventsMax, 0, 0, 0)
    for (let at = 0; at < count; at++) {
      const onReadable = this.#handlers.get(this.#events[at * eventWords + dataWord] ?? -1)
      contain(unit, () => onReadable?.(Math.floor(budgetPerTurn / count)))
    }
    this.#wait()
  }
}
