/**
 * Waits in the event loop for a descriptor that is neither a socket nor a pipe.
 *
 * Bun has no API for that, but it adopts any descriptor as a socket. When that becomes readable,
 * `recv` fails with ENOTSOCK and consumes nothing, and Bun closes it and reports the close.
 */

import { contain } from '../base/faults.ts'
import { systemClock } from '../base/time/clock.ts'
import { F_DUPFD_CLOEXEC } from './constants.ts'
import { syscall } from './syscall.ts'

/** Replaces the event on an old kernel, or when fnd has no descriptor left. */
const fallbackMs = 50

/** Calls `notify` once, when `fd` may be readable or has hung up. Returns a function to cancel. */
export function whenReadable(fd: number, notify: () => void): () => void {
  return adopt(syscall('fcntl', fd, F_DUPFD_CLOEXEC, 0), notify)
}

/** The same for when a child may have exited. */
export function whenExited(pid: number, notify: () => void): () => void {
  return adopt(syscall('pidfd_open', pid, 0), notify)
}

function adopt(fd: number, notify: () => void): () => void {
  let isCancelled = false
  const close = (): void => {
    if (!isCancelled) contain({ operation: 'handling an event of the kernel' }, notify)
  }
  if (fd < 0) return systemClock.after(fallbackMs, close)
  // Bun's types lack `fd`.
  const options = { fd, socket: { data: () => undefined, close } }
  const adopted = Bun.connect(options as unknown as Bun.UnixSocketOptions).catch(
    () => void systemClock.after(fallbackMs, close),
  )
  return () => {
    isCancelled = true
    void adopted.then(socket => socket?.terminate())
  }
}
