/**
 * Confines a bug to the work that met it.
 *
 * A fault is an event of the process, as an uncaught error is. The server listens to it. Without a
 * listener it is an uncaught error, so that a contained bug still fails a test or a command.
 */
import type { EventEmitter } from 'node:events'
import { FndError } from './errors.ts'

/** The work that a bug fails. */
export interface Unit {
  /** A fixed text such as `instance start`, because it becomes a label of a metric. */
  readonly operation: string
  readonly app?: string | undefined
  readonly fn?: string | undefined
  /** Further fields for the log. */
  readonly details?: Readonly<Record<string, unknown>>
}

export type FaultListener = (cause: unknown, unit: Unit) => void

const events: EventEmitter = process
const faultEvent = 'fnd:fault'

export function onFault(listener: FaultListener): Disposable {
  events.on(faultEvent, listener)
  return { [Symbol.dispose]: () => void events.off(faultEvent, listener) }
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

/** The first failure does not delay the next run. Each further one doubles the pause up to this. */
const backoffMsMax = 60_000

/** Runs a periodic task until it is disposed of. A task that keeps failing runs less often. */
export function every(
  operation: string,
  intervalMs: number,
  run: () => unknown,
): Disposable & { unref(): void } {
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
  const timer = setInterval(() => {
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
  }, intervalMs)
  return { [Symbol.dispose]: () => clearInterval(timer), unref: () => void timer.unref() }
}
