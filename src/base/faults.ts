/**
 * Confines a bug to the work that met it.
 *
 * A fault is an event of the process, as an uncaught error is. The server listens to it. Without a
 * listener it is an uncaught error, so that a contained bug still fails a test or a command.
 */
import type { EventEmitter } from 'node:events'
import { FndError } from './errors.ts'
import type { TimerClock } from './time/clock.ts'

/** The work that a bug fails. */
export interface Unit {
  /** A fixed text such as `instance start`, because it becomes a label of a metric. */
  readonly operation: string
  readonly app?: string | undefined
  readonly fn?: string | undefined
  /** Further fields for the log. */
  readonly details?: Readonly<Record<string, unknown>>
}

export interface NamedRoute {
  readonly app?: { readonly name: string }
  readonly fn?: { readonly name: string }
}

export function unitOfRoute(operation: string, route: NamedRoute | undefined): Unit {
  return { operation, app: route?.app?.name, fn: route?.fn?.name }
}

export type FaultListener = (cause: unknown, unit: Unit) => void

const events: EventEmitter = process
const faultEvent = 'fnd:fault'
const fatalEvent = 'fnd:fatal'

export function onFault(listener: FaultListener): Disposable {
  events.on(faultEvent, listener)
  return { [Symbol.dispose]: () => void events.off(faultEvent, listener) }
}

export function hasFaultListener(): boolean {
  return events.listenerCount(faultEvent) > 0
}

/** Reports a bug, and returns the error with which to fail the unit. The caller cleans up. */
export function reportFault(cause: unknown, unit: Unit): FndError {
  if (!events.emit(faultEvent, cause, unit)) reportError(cause)
  return new FndError('internal', { cause })
}

/** Passes an operational error through, and reports anything else as a bug. */
export function asFndError(cause: unknown, unit: Unit): FndError {
  return cause instanceof FndError ? cause : reportFault(cause, unit)
}

/** Runs work whose failure must not reach the caller, such as one of several listeners. */
export function contain(unit: Unit, run: () => unknown): void {
  try {
    const result = run()
    if (result instanceof Promise) result.catch(cause => reportFault(cause, unit))
  } catch (cause) {
    reportFault(cause, unit)
  }
}

/** Wraps a callback that is handed to code which must not see its errors. */
export function contained<Args extends readonly unknown[]>(
  unit: Unit,
  run: (...args: Args) => void,
): (...args: Args) => void {
  return (...args) => {
    try {
      run(...args)
    } catch (cause) {
      reportFault(cause, unit)
    }
  }
}

/** Calls each listener, so that one that fails neither skips the others nor fails the caller. */
export function notifyAll<Args extends readonly unknown[]>(
  listeners: Iterable<(...args: Args) => unknown>,
  unit: Unit,
  ...args: Args
): void {
  for (const listener of listeners) {
    try {
      listener(...args)
    } catch (cause) {
      reportFault(cause, unit)
    }
  }
}

export function onFatalFault(listener: (cause: unknown) => void): Disposable {
  events.on(fatalEvent, listener)
  return { [Symbol.dispose]: () => void events.off(fatalEvent, listener) }
}

/**
 * Wraps a callback through which the event loop enters Raft or storage. A throw leaves their state
 * unknown, so it stops the node.
 */
export function critical<Args extends readonly unknown[]>(
  run: (...args: Args) => void,
): (...args: Args) => void {
  return (...args) => {
    try {
      run(...args)
    } catch (cause) {
      if (!events.emit(fatalEvent, cause)) throw cause
    }
  }
}

/** The first failure does not delay the next run. Each further one doubles the pause up to this. */
const backoffMsMax = 60_000

/** Like `setInterval`, for a task of the server. A task that keeps failing runs less often. */
export function every(
  clock: TimerClock,
  operation: string,
  intervalMs: number,
  run: () => unknown,
): Disposable {
  let failures = 0
  let runsToSkip = 0
  const fail = (cause: unknown): void => {
    runsToSkip = Math.min(2 ** failures - 1, Math.floor(backoffMsMax / intervalMs))
    failures += 1
    reportFault(cause, { operation })
  }
  const succeed = (): void => {
    failures = 0
  }
  const cancel = clock.repeat(intervalMs, () => {
    if (runsToSkip > 0) {
      runsToSkip -= 1
      return
    }
    try {
      const result = run()
      if (result instanceof Promise) result.then(succeed, fail)
      else succeed()
    } catch (cause) {
      fail(cause)
    }
  })
  return { [Symbol.dispose]: cancel }
}
