/** Handles the errors that the function's code does not catch, unless it listens for them. */
import type { CallServer } from './engine.ts'
import { describeThrown } from './thrown.ts'

/** How long the code's listeners have for an error of its start. Sentry takes up to 2 s. */
const reportMsMax = 3000

/** The function's code may replace the global, as fake timers do. */
const { setTimeout } = globalThis

/** `isRejectionFatal` says whether an unhandled rejection ends the process, or is only logged. */
export function handleUncaughtErrors(isRejectionFatal: () => boolean): void {
  // A permanent listener would make packages such as Sentry leave the exit to it.
  process.on('uncaughtExceptionMonitor', () => {
    if (hasOwnListener()) return
    process.once('uncaughtException', error => {
      console.error('Uncaught exception:', error)
      process.exit(1)
    })
  })
  process.on('unhandledRejection', error => {
    if (process.listenerCount('unhandledRejection') > 1) return
    if (hasOwnListener()) return emitUncaught(error, 'unhandledRejection')
    console.error('Unhandled rejection:', error)
    if (isRejectionFatal()) process.exit(1)
  })
}

/** Ends the process of a function that did not start, once its listeners have had the error. */
export function failStart(error: unknown, server: CallServer): void {
  console.error(error)
  if (!hasOwnListener()) process.exit(1)
  process.exitCode = 1
  setTimeout(() => process.exit(1), reportMsMax).unref()
  void server.stop(true)
  emitUncaught(error, 'uncaughtException')
}

function hasOwnListener(): boolean {
  return process.listenerCount('uncaughtException') > 0
}

function emitUncaught(thrown: unknown, origin: NodeJS.UncaughtExceptionOrigin): void {
  // Node passes only errors for a rejection, and listeners rely on that.
  const isWrapped = origin === 'unhandledRejection' && !(thrown instanceof Error)
  const error = isWrapped ? rejectionError(thrown) : thrown
  const emitter: NodeJS.EventEmitter = process
  emitter.emit('uncaughtExceptionMonitor', error, origin)
  emitter.emit('uncaughtException', error, origin)
}

function rejectionError(reason: unknown): Error {
  const error = new Error(`A promise was rejected with ${describeThrown(reason)}`)
  return Object.assign(error, { code: 'ERR_UNHANDLED_REJECTION' })
}
