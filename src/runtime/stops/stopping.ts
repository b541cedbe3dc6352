/** The runtime's side of a stop: tells fnd of unfinished work, and handles SIGTERM. */
import { sharedTickets } from '../admission.ts'

/** The function's code may replace the globals, as fake timers do. */
const { setTimeout, clearTimeout, queueMicrotask } = globalThis

export function waitUntil(work: unknown): void {
  const tickets = sharedTickets()
  tickets?.countBackgroundTask(1)
  void Promise.resolve(work)
    .catch(error => console.error('Error in waitUntil:', error))
    .finally(() => tickets?.countBackgroundTask(-1))
}

/** The time until the deadline of a call has certainly passed. Its header has whole seconds. */
function msUntilPassed(deadlineMs: number): number {
  return Math.max(0, deadlineMs + 1000 - Date.now() || 0)
}

/** Makes a stop wait for a handler that may outlast its response, until the call's deadline. */
export function waitForHandler(handler: Promise<unknown>, deadlineMs: number): void {
  waitUntil(
    new Promise<void>(resolve => {
      const giveUp = () => {
        console.error('fnd: the handler is still running after its timeout, and may be stopped')
        resolve()
      }
      const timer = setTimeout(giveUp, msUntilPassed(deadlineMs)).unref()
      const end = () => resolve(clearTimeout(timer))
      handler.then(end, end)
    }),
  )
}

/** Calls in quick succession share one look at the event loop. */
const eventLoopCheckMs = 50

/**
 * Makes a stop wait until the event loop is empty, as AWS does after a handler's callback. The
 * runtime's server stops keeping the loop alive meanwhile, so that `beforeExit` reports the moment.
 */
class EventLoopWait {
  server: { ref(): unknown; unref(): unknown } | undefined
  #deadlineMs = 0
  #isWaiting = false
  #timer: ReturnType<typeof setTimeout> | undefined

  /** Begins the wait, or extends it to the deadline of a later call. */
  extend(deadlineMs: number): void {
    if (deadlineMs > this.#deadlineMs) this.#deadlineMs = deadlineMs
    if (this.#isWaiting || this.server === undefined) return
    this.#isWaiting = true
    sharedTickets()?.countBackgroundTask(1)
    setTimeout(this.#watch, eventLoopCheckMs)
  }

  readonly #watch = (): void => {
    process.once('beforeExit', this.#end)
    this.server?.unref()
    this.#checkDeadline()
  }

  readonly #checkDeadline = (): void => {
    const leftMs = msUntilPassed(this.#deadlineMs)
    if (leftMs > 0) {
      this.#timer = setTimeout(this.#checkDeadline, leftMs).unref()
      return
    }
    console.error(
      'fnd: work is still pending after the callback and the timeout, and may be stopped; ' +
        'if that is an open connection, set context.callbackWaitsForEmptyEventLoop = false',
    )
    this.#end()
  }

  readonly #end = (): void => {
    this.server?.ref()
    clearTimeout(this.#timer)
    process.off('beforeExit', this.#end)
    this.#isWaiting = false
    sharedTickets()?.countBackgroundTask(-1)
  }
}

export const eventLoopWait = new EventLoopWait()

/**
 * Calls `exit` on SIGTERM, unless the code listens for it. Without a listener, the `exit` listeners
 * would not run, and buffered output would be lost. `stopServing` lets code that does listen exit
 * when nothing is left to do.
 */
export function handleSigterm(exit: () => void, stopServing: () => void): void {
  const onSigterm = () => {
    // Packages such as signal-exit act only if they are the last listener.
    process.off('SIGTERM', onSigterm)
    if (process.listenerCount('SIGTERM') === 0) exit()
    else stopServing()
  }
  // The listener must run first, because the code's own may remove themselves.
  const moveToFront = () => {
    if (process.listeners('SIGTERM').indexOf(onSigterm) > 0)
      process.off('SIGTERM', onSigterm).prependListener('SIGTERM', onSigterm)
  }
  process.on('SIGTERM', onSigterm)
  const tickets = sharedTickets()
  if (tickets !== undefined) tickets.exitsOnSigterm = true
  process.on('newListener', event => {
    if (event !== 'SIGTERM') return
    if (tickets !== undefined) tickets.exitsOnSigterm = false
    queueMicrotask(moveToFront)
  })
}
