/**
 * Reports work that a stop cuts off although no handler has announced it, such as a promise that
 * nothing awaits. Such work cannot be told from an open connection, so a stop does not wait for it.
 */
import type { AsyncLocalStorage } from 'node:async_hooks'

/** The function's code may replace the globals, as fake timers do. */
const { setTimeout } = globalThis
const { now } = Date

/** The time that an event loop without work needs to become empty. */
const emptyingMs = 50

class PendingWork {
  readonly #servers: { unref(): unknown }[] = []
  #lastCallId = ''
  #lastCallMs = -Infinity

  /** A server that takes calls is no work of the code. */
  ignoreServer(server: { unref(): unknown }): void {
    this.#servers.push(server)
  }

  noteCall(callId: string): void {
    this.#lastCallId = callId
    this.#lastCallMs = now()
  }

  /** Exits. If the last call's time is not over and the event loop is not empty, says so first. */
  exit(callIds: AsyncLocalStorage<string>, timeoutMs: number): void {
    if (now() - this.#lastCallMs >= timeoutMs) process.exit(0)
    for (const server of this.#servers) server.unref()
    // After a signal, Node does not run the code's own listeners for this event.
    process.prependListener('beforeExit', () => process.exit(0))
    setTimeout(() => {
      callIds.run(this.#lastCallId, console.error, cutOffText)
      process.exit(0)
    }, emptyingMs).unref()
  }
}

const cutOffText =
  'fnd: the instance was stopped while a timer, a connection or other work was pending; ' +
  'if a call leaves work that must finish, await it or pass it to waitUntil'

export const pendingWork = new PendingWork()
