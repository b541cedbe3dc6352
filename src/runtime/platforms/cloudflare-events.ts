/** Calls a Worker's `scheduled` and `queue` handlers. */
import type { Call } from '../call.ts'
import type { QueuedCall, ScheduledStart } from '../queued.ts'
import { finalFailureResponse, payloadFrom, queuedCallOf, retryResponse } from '../queued.ts'
import { WorkerEntrypoint } from './globals.ts'

type Env = Readonly<Record<string, string>>
type Handler = (event: unknown, env: unknown, ctx: unknown) => unknown

type Entrypoint = new (ctx: unknown, env: unknown) => Record<string, (event: unknown) => unknown>

export const eventNames = ['scheduled', 'queue'] as const

export type WorkerHandlers = { readonly [name in 'fetch' | (typeof eventNames)[number]]?: Handler }

/** The handlers of an exported object or `WorkerEntrypoint`, bound to it. */
export function handlersOf(exported: unknown): WorkerHandlers {
  const { prototype } = Object(exported)
  const isClass = prototype instanceof WorkerEntrypoint
  const owner = isClass ? prototype : Object(exported)
  const bind = (name: string): Handler =>
    isClass
      ? (event, env, ctx) => new (exported as Entrypoint)(ctx, env)[name]?.(event)
      : (event, env, ctx) => owner[name](event, env, ctx)
  // itty-router is a proxy that makes up a method for any name that is read.
  const has = (name: string) => name in owner && typeof owner[name] === 'function'
  return Object.fromEntries(['fetch', ...eventNames].filter(has).map(name => [name, bind(name)]))
}

export function hasEventHandler(handlers: WorkerHandlers): boolean {
  return eventNames.some(name => name in handlers)
}

/** Returns a caller that gives undefined for the calls that `fetch` has to serve. */
export function eventsCaller(
  { fetch, scheduled, queue }: WorkerHandlers,
  env: Env,
  context: object,
): (call: Call) => Promise<Response> | undefined {
  const settings = { ...env }
  const runner = (handler: Handler, { traceContext }: Call): Run => {
    const own = { ...context, traceContext }
    return event => runToEnd(waitUntil => handler(event, settings, { ...own, waitUntil }))
  }
  return call => {
    const queued = queuedCallOf(call)
    if (queued === undefined || queued.isVisitors) return undefined
    if (queued.schedule && scheduled) return runScheduled(runner(scheduled, call), queued.schedule)
    // With `async`, anyone's request to a trigger is queued, and must not bypass `fetch` by that.
    const isForFetch = fetch !== undefined && (queued.isHttp || queued.schedule !== undefined)
    if (isForFetch || queue === undefined) return undefined
    return runQueue(runner(queue, call), env.FN_FN_NAME ?? '', queued, call)
  }
}

/** Stands in for `fetch` in a Worker that has none. */
export function missingFetch({ scheduled, queue }: WorkerHandlers): () => Response {
  const lines = [
    'This Worker has no fetch handler.',
    scheduled && 'scheduled() runs on a schedule without method or path: see fnd schedules add.',
    queue && 'queue() runs for queued calls: use fnd call --async, or deploy with --async.',
  ]
  return () => new Response(`${lines.filter(Boolean).join('\n')}\n`, { status: 404 })
}

type Run = (event: object) => Promise<void>

/** Waits for the handler and all of its `waitUntil` work, then throws the first error of either. */
async function runToEnd(start: (waitUntil: (work: unknown) => void) => unknown): Promise<void> {
  const pending: Promise<unknown>[] = []
  const errors: unknown[] = []
  const waitUntil = (work: unknown) => {
    const onError = (error: unknown) => {
      errors.push(error)
      if (errors.length > 1) console.error('Error in waitUntil:', error)
    }
    pending.push(Promise.resolve(work).catch(onError))
  }
  // Node 20 has no `Promise.try`.
  waitUntil(new Promise(resolve => resolve(start(waitUntil))))
  // The array grows while work adds more work.
  for (const work of pending) await work
  if (errors.length > 0) throw errors[0]
  // From here on nothing is thrown, so the error of work that is added late has to be logged.
  errors.push(undefined)
}

async function runScheduled(run: Run, { cron, atMs }: ScheduledStart): Promise<Response> {
  let mayRetry = true
  const noRetry = () => {
    mayRetry = false
  }
  try {
    await run({ type: 'scheduled', cron, scheduledTime: atMs, noRetry })
  } catch (error) {
    if (mayRetry) throw error
    console.error('Error in function:', error)
    return finalFailureResponse('scheduled() failed after noRetry(). The error is in the log.')
  }
  return new Response()
}

/** A batch has one message. The first `ack` or `retry` decides, whatever the handler does later. */
async function runQueue(
  run: Run,
  queue: string,
  { id, acceptedMs, attempt }: QueuedCall,
  call: Call,
): Promise<Response> {
  let decided: Response | undefined
  const ack = () => {
    decided ??= new Response()
  }
  const retry = (options?: { delaySeconds?: number }) => {
    decided ??= retryResponse('queue() asked for a retry.', options?.delaySeconds)
  }
  const payload = await payloadFrom(call)
  const body = payload instanceof Uint8Array ? payload.buffer : payload
  const message = { id, timestamp: new Date(acceptedMs), body, attempts: attempt, ack, retry }
  try {
    await run({ queue, messages: [message], ackAll: ack, retryAll: retry })
  } catch (error) {
    if (decided === undefined) throw error
    console.error('Error in function:', error)
  }
  return decided ?? new Response()
}
