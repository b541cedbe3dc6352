/** The runtime's side of a stop: tells fnd of unfinished work, and handles SIGTERM. */
import { sharedTickets } from './admission.ts'

export function waitUntil(work: unknown): void {
  const tickets = sharedTickets()
  tickets?.countBackgroundTask(1)
  void Promise.resolve(work)
    .catch(error => console.error('Error in waitUntil:', error))
    .finally(() => tickets?.countBackgroundTask(-1))
}

/** `stopServing` lets a function with a handler of its own exit when nothing is left to do. */
export function handleSigterm(stopServing: () => void): void {
  // Without a handler, the `exit` listeners would not run, and buffered output would be lost.
  process.on('SIGTERM', () => {
    if (process.listenerCount('SIGTERM') === 1) process.exit(0)
    stopServing()
  })
  const tickets = sharedTickets()
  if (tickets === undefined) return
  tickets.exitsOnSigterm = true
  process.on('newListener', event => {
    if (event === 'SIGTERM') tickets.exitsOnSigterm = false
  })
}
