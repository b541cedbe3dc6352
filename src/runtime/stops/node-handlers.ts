/** Finds out when a handler of `node:http` is done, which may be after its response has closed. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { sharedTickets } from '../admission.ts'
import { countUnfinishedRoutes } from './express-routes.ts'
import { runningHandlers } from './running.ts'

/** The function's code may replace the globals, as fake timers do. */
const { setTimeout, clearTimeout } = globalThis

/** Leaves time for the response to fnd's end query. */
const beforeDeadlineMs = 200

const handlerKey = Symbol('handler')
const isCountedKey = Symbol('isCounted')

interface WatchedResponse extends ServerResponse {
  /** Set until the handler's promise has settled. */
  [handlerKey]?: Promise<void> | undefined
  /** Whether the handler counts as background work. */
  [isCountedKey]?: boolean
}

type OnError = (response: ServerResponse, error: unknown) => void

/** Follows the promise that a request listener has returned. */
export function watchHandler(
  result: Promise<unknown>,
  response: WatchedResponse,
  onError: OnError,
): void {
  response[handlerKey] = awaitHandler(result, response, onError)
}

async function awaitHandler(
  result: Promise<unknown>,
  response: WatchedResponse,
  onError: OnError,
): Promise<void> {
  try {
    await result
  } catch (error) {
    onError(response, error)
  }
  response[handlerKey] = undefined
  if (response[isCountedKey]) sharedTickets()?.countBackgroundTask(-1)
  response[isCountedKey] = false
}

/** Must run in the first listener for the response's `close`. */
export function followHandler(
  callId: string,
  request: IncomingMessage,
  response: WatchedResponse,
): void {
  countUnfinishedRoutes(response)
  const handler = response[handlerKey]
  if (response.writableEnded) {
    // This is also the way of a handler that responds at once, so it has to stay cheap.
    response[isCountedKey] = handler !== undefined
    if (handler !== undefined) sharedTickets()?.countBackgroundTask(1)
    return
  }
  if (handler !== undefined) return runningHandlers.addUntil(callId, handler)
  // Without a promise, as in Express, only `end` shows that the handler is done. Code that notices
  // the disconnect may never call it: a stream stops at once, and a long poll is just dropped.
  const noticesDisconnect = response.listenerCount('close') + request.listenerCount('close') > 0
  if (noticesDisconnect && response.headersSent) return
  const deadlineMs = Date.parse(String(request.headers['fn-deadline']))
  const waitMs = noticesDisconnect ? deadlineMs - beforeDeadlineMs - Date.now() : undefined
  runningHandlers.addUntil(callId, waitForEnd(response, waitMs))
}

/** A closed response emits no `finish`, and a stream that is piped into it never ends it. */
function waitForEnd(response: ServerResponse, msMax: number | undefined): Promise<void> {
  return new Promise(resolve => {
    const timer = msMax === undefined ? undefined : setTimeout(resolve, Math.max(0, msMax)).unref()
    const onEnd = () => resolve(clearTimeout(timer))
    const { end } = response
    response.end = (...args: unknown[]) => {
      onEnd()
      return Reflect.apply(end, response, args)
    }
    response.once('pipe', onEnd)
  })
}
