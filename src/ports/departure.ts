/** Tells a client that has closed its socket from one that has only ended its output. */
import {
  MSG_DONTWAIT,
  MSG_NOSIGNAL,
  MSG_OOB,
  POLLERR,
  POLLHUP,
  POLLRDHUP,
} from '../linux/constants.ts'
import { syscall } from '../linux/syscall.ts'

const noWait = new BigInt64Array(2)
const probe = new Uint8Array(1)

/**
 * A closed and a half-closed socket send the same FIN, but only a closed one responds to data with
 * a reset. The probe is an urgent byte, which is not part of the stream that a client reads.
 * Clients are on this machine, so the reset arrives before the probe's system call returns.
 *
 * Nothing else may have been sent on `fd`. `hasUnread` says that a FIN may be stuck behind data.
 */
export function hasClientLeft(fd: number, hasUnread: boolean): boolean {
  if (eventsOf(fd) === 0 && !hasUnread) return false
  syscall('sendto', fd, probe, probe.length, MSG_OOB | MSG_DONTWAIT | MSG_NOSIGNAL, 0, 0)
  return (eventsOf(fd) & (POLLERR | POLLHUP)) !== 0
}

function eventsOf(fd: number): number {
  // A `struct pollfd`: the descriptor, then the wanted and the returned events in 16 bits each.
  const entry = Int32Array.of(fd, POLLRDHUP)
  syscall('ppoll', entry, 1, noWait, 0, 0)
  return (entry[1] ?? 0) >>> 16
}
