/** Routes that return or follow the output of functions, from all nodes. */
import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import type { ClusterLogs, FnLines } from '../../cluster/logs/logs.ts'
import type { NodeLine } from '../../cluster/logs/merge.ts'
import { errorResponse } from '../../http/error-response.ts'
import { holdConnection } from '../../http/server/request.ts'
import { queriedNodesHeaders } from './queried-nodes.ts'

export interface LogsOptions {
  readonly logs: Pick<ClusterLogs, 'ofCall' | 'ofFn' | 'follow'>
  readonly hasFn: (fnId: string) => boolean
  /** Interval of the blank lines that keep proxies from closing a quiet stream. */
  readonly heartbeatMs?: number
}

const heartbeatMsDefault = 15_000
const linesMax = 10_000
const linesDefault = 100
const contentType = 'application/x-ndjson'
const headers = { 'content-type': contentType, 'cache-control': 'no-store' }
const description =
  'Covers all nodes. Each line is a JSON object with call_id (empty before the first call of an ' +
  'instance), fn_id, node, time, stream (stdout or stderr) and text. Ignore blank lines. ' +
  '`Fnd-Missing-Nodes` lists the nodes that did not respond.'

/** `makeApi` adds the admin guard. */
export function logsApi(options: LogsOptions) {
  const { logs, hasFn, heartbeatMs = heartbeatMsDefault } = options
  return new Elysia({ name: 'api/logs', prefix: '/fnd/v1' })
    .get(
      '/fns/:fn_id/logs',
      async ({ params, query, request }) => {
        if (!hasFn(params.fn_id)) throw new FndError('fn-not-found')
        const [lines, isFollowed] = [parseLines(query.lines), parseFollow(query.follow)]
        const past = await logs.ofFn(params.fn_id, lines)
        const init = { headers: { ...headers, ...queriedNodesHeaders(past) } }
        if (!isFollowed) return new Response(textOf(past.lines), init)
        // A stream for HEAD would never be read or closed.
        if (request.method === 'HEAD') return new Response(null, init)
        // The stream is idle for as long as the function prints nothing.
        holdConnection(request)
        return new Response(followStream(logs, past, heartbeatMs), init)
      },
      {
        params: t.Object({ fn_id: t.String() }),
        query: t.Object({
          follow: t.Optional(
            t.String({ description: '`1` streams new lines until the client disconnects' }),
          ),
          lines: t.Optional(
            t.String({
              description: `Number of recent lines to return first, 0 to ${linesMax}`,
              default: '100',
            }),
          ),
        }),
        detail: { tags: ['Logs'], summary: 'Get the output of a function', description },
      },
    )
    .get(
      '/calls/:call_id/log',
      async ({ params }) => {
        const found = await logs.ofCall(params.call_id)
        const nodesHeaders = queriedNodesHeaders(found)
        if (found.isKnown) {
          return new Response(textOf(found.lines), { headers: { ...headers, ...nodesHeaders } })
        }
        return errorResponse(unknownCall(found.missing), { headers: Object.entries(nodesHeaders) })
      },
      {
        params: t.Object({ call_id: t.String() }),
        detail: { tags: ['Logs'], summary: 'Get the output of a call', description },
      },
    )
}

function unknownCall(missing: readonly number[]): FndError {
  const others = missing.length === 0 ? '' : `; node ${missing.join(' and ')} did not respond`
  return new FndError('call-not-found', { detail: `no node has a record of it${others}` })
}

function parseLines(text: string | undefined): number {
  if (text === undefined || text === '') return linesDefault
  const lines = Number(text)
  if (/^\d+$/.test(text) && lines <= linesMax) return lines
  throw new FndError('invalid-field', {
    field: 'lines',
    detail: `lines must be a whole number from 0 to ${linesMax}`,
  })
}

function parseFollow(text: string | undefined): boolean {
  if (text === undefined || text === '0' || text === 'false') return false
  if (text === '' || text === '1' || text === 'true') return true
  throw new FndError('invalid-field', { field: 'follow', detail: 'follow must be 1 or 0' })
}

function textOf(lines: readonly NodeLine[]): string {
  return lines.map(jsonOf).join('')
}

function jsonOf(line: NodeLine): string {
  const { callId, fnId, node, timeMs, stream, text } = line
  const time = new Date(timeMs).toISOString()
  return `${JSON.stringify({ call_id: callId, fn_id: fnId, node, time, stream, text })}\n`
}

/**
 * Streams past lines, then new ones. The listener's promise applies backpressure, so that a slow
 * client fills the bounded buffers of the log subscriptions and not the socket's queue.
 */
function followStream(
  logs: LogsOptions['logs'],
  past: FnLines,
  heartbeatMs: number,
): ReadableStream<Uint8Array> {
  const encoder = new TextEncoder()
  // Every node that has delivered lines waits on this promise until the client reads.
  let drained: PromiseWithResolvers<void> | undefined
  let unsubscribe: (() => void) | undefined
  let heartbeat: ReturnType<typeof setInterval> | undefined
  const read = () => {
    drained?.resolve()
    drained = undefined
  }
  return new ReadableStream<Uint8Array>({
    start(controller) {
      // The blank line flushes the response headers even if there is no output yet.
      controller.enqueue(encoder.encode(past.lines.length > 0 ? textOf(past.lines) : '\n'))
      unsubscribe = logs.follow(past, lines => {
        controller.enqueue(encoder.encode(textOf(lines)))
        if ((controller.desiredSize ?? 0) > 0) return
        drained ??= Promise.withResolvers()
        return drained.promise
      })
      heartbeat = setInterval(() => {
        if ((controller.desiredSize ?? 0) > 0) controller.enqueue(encoder.encode('\n'))
      }, heartbeatMs)
    },
    pull: read,
    cancel() {
      unsubscribe?.()
      clearInterval(heartbeat)
      read()
    },
  })
}
