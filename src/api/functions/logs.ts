/** Routes that search or follow the output of functions, on all nodes. */

import { FndError } from '../../base/errors.ts'
import { every } from '../../base/faults.ts'
import { systemClock } from '../../base/time/clock.ts'
import { errorResponse } from '../../http/error-response.ts'
import { holdConnection, markEndless } from '../../http/server/request.ts'
import type { ClusterLogs, FoundLines } from '../../logs/cluster/logs.ts'
import type { NodeLine } from '../../logs/cluster/merge.ts'
import type { WireLogLine } from '../../wire/logs.ts'
import { queriedNodesHeaders } from '../cluster/queried-nodes.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonLinesHeaders } from '../objects/json.ts'
import { cursorText, type LogRequest, logRequestFrom } from './logs-query.ts'

export interface LogsOptions {
  readonly logs: Pick<ClusterLogs, 'search' | 'checkCanFollow' | 'follow'>
  readonly hasFn: (fnId: string) => boolean
  /** The ids of the apps whose output a request may read; undefined for all. */
  readonly readableApps: (request: Request) => readonly string[] | undefined
  /** Interval of the blank lines that keep proxies from closing a quiet stream. */
  readonly heartbeatMs?: number
}

const heartbeatMsDefault = 15_000

export function logsApi(options: LogsOptions): RouteHandlers {
  return {
    'GET /fnd/v1/logs': async ({ query, request }) => {
      const wanted = logRequestFrom(query, Date.now())
      return respond(options, request, wanted, await search(options, request, wanted))
    },
    'GET /fnd/v1/fns/:fn_id/logs': async ({ params, query: { lines, follow }, request }) => {
      if (!options.hasFn(params.fn_id)) throw new FndError('fn-not-found')
      const newest = logRequestFrom({ lines, follow }, Date.now())
      const wanted = { ...newest, filter: { fnId: params.fn_id } }
      return respond(options, request, wanted, await search(options, request, wanted))
    },
    'GET /fnd/v1/calls/:call_id/log': async ({ params, request }) => {
      const all = logRequestFrom({ lines: 'all' }, Date.now())
      const wanted = { ...all, filter: { callId: params.call_id } }
      const found = await search(options, request, wanted)
      if (found.isKnown) return respond(options, request, wanted, found)
      found[Symbol.dispose]()
      const headers = Object.entries(queriedNodesHeaders(found))
      return errorResponse(unknownCall(found.missing), { headers })
    },
  }
}

/** Every route reads through this function, which limits it to the apps of the caller. */
function search({ logs, readableApps }: LogsOptions, request: Request, wanted: LogRequest) {
  const readable = readableApps(request)
  const appIds = wanted.filter.appIds?.filter(id => readable?.includes(id) !== false) ?? readable
  if (wanted.isFollowed) logs.checkCanFollow()
  // The connection is idle while a long search finds nothing, or a function prints nothing.
  holdConnection(request)
  return logs.search({ ...wanted, filter: { ...wanted.filter, appIds } }, request.signal)
}

function respond(
  options: LogsOptions,
  request: Request,
  { isFollowed }: LogRequest,
  found: FoundLines,
) {
  const headers = {
    ...jsonLinesHeaders,
    ...(found.isCut ? { 'fnd-truncated': 'true' } : {}),
    ...queriedNodesHeaders(found),
  }
  // A stream for HEAD would never be read or closed.
  if (request.method === 'HEAD') {
    found[Symbol.dispose]()
    return new Response(null, { headers })
  }
  holdConnection(request, isFollowed)
  if (isFollowed) markEndless(request)
  return new Response(streamOf(options, found, isFollowed), { headers })
}

function unknownCall(missing: readonly number[]): FndError {
  const others = missing.length === 0 ? '' : `; node ${missing.join(' and ')} did not respond`
  return new FndError('call-not-found', { detail: `no node has a record of it${others}` })
}

function jsonOf(line: NodeLine): string {
  const fields: WireLogLine = {
    app: line.appName,
    app_id: line.appId,
    fn: line.fnName,
    fn_id: line.fnId,
    call_id: line.callId,
    node: line.node,
    time: new Date(line.timeMs).toISOString(),
    stream: line.stream,
    text: line.text,
    cursor: line.number === 0 ? undefined : cursorText(line),
    process: line.process ?? null,
    version: line.version ?? null,
  }
  return `${JSON.stringify(fields)}\n`
}

/**
 * Streams the lines that were found, then new ones. `send` applies backpressure: a slow client
 * pauses the search, or fills the bounded buffers of the subscriptions, and not the socket's queue.
 */
function streamOf(
  { logs, heartbeatMs = heartbeatMsDefault }: LogsOptions,
  found: FoundLines,
  isFollowed: boolean,
): ReadableStream<Uint8Array> {
  // Every node that has delivered lines waits on this promise until the client reads.
  let drained: PromiseWithResolvers<void> | undefined
  let unsubscribe: (() => void) | undefined
  let heartbeat: Disposable | undefined
  let isClosed = false
  const read = () => {
    drained?.resolve()
    drained = undefined
  }
  const close = () => {
    isClosed = true
    unsubscribe?.()
    heartbeat?.[Symbol.dispose]()
    read()
  }
  const produce = async (controller: ReadableStreamDefaultController<Uint8Array>) => {
    const hasRoom = () => (controller.desiredSize ?? 0) > 0
    const sendBlank = () => hasRoom() && controller.enqueue(Buffer.from('\n'))
    const send = (lines: readonly NodeLine[]) => {
      if (isClosed || lines.length === 0) return undefined
      controller.enqueue(Buffer.from(lines.map(jsonOf).join('')))
      if (hasRoom()) return undefined
      drained ??= Promise.withResolvers()
      return drained.promise
    }
    heartbeat = every(systemClock, 'following logs', heartbeatMs, sendBlank)
    {
      using _searching = found
      for await (const lines of found.batches) {
        await send(lines)
        if (isClosed) return
      }
    }
    if (isClosed) return
    if (!isFollowed) {
      close()
      return controller.close()
    }
    // The blank line flushes the response headers even if there is no output yet.
    if (!found.isKnown) sendBlank()
    unsubscribe = logs.follow(found, send)
  }
  return new ReadableStream<Uint8Array>({
    start(controller) {
      produce(controller).catch(error => {
        if (!isClosed) controller.error(error)
        close()
      })
    },
    pull: read,
    cancel: close,
  })
}
