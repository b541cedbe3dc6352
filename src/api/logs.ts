import { Elysia, t } from 'elysia'
import type { ClusterLogs, FnLines } from '../cluster/logs/logs.ts'
import type { NodeLine } from '../cluster/logs/merge.ts'
import { FndError } from '../errors.ts'
import { holdConnection } from '../http/server/request.ts'
import { askedNodesHeaders } from './asked-nodes.ts'
import { errorResponse } from './errors.ts'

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
  'Of all nodes. One JSON object a line: call_id (empty before the first call of an instance), ' +
  'fn_id, node (where it was written), time, stream (stdout or stderr), text. Blank lines mean ' +
  'nothing. `Fnd-Missing-Nodes` names nodes that could not be asked.'

/** Output of functions. The server puts it behind the admin token. */
export function logsApi(options: LogsOptions) {
  const { logs, hasFn, heartbeatMs = heartbeatMsDefault } = options
  return new Elysia({ name: 'api/logs', prefix: '/fnd/v1' })
    .get(
      '/fns/:fn_id/logs',
      async ({ params, query, request }) => {
        if (!hasFn(params.fn_id)) throw new FndError('fn-not-found')
        const [lines, isFollowed] = [parseLines(query.lines), parseFollow(query.follow)]
        const past = await logs.ofFn(params.fn_id, lines)
        const init = { headers: { ...headers, ...askedNodesHeaders(past) } }
        if (!isFollowed) return new Response(textOf(past.lines), init)
        // Nobody reads what would follow, and nothing would end it.
        if (request.method === 'HEAD') return new Response(null, init)
        // A stream may be silent for as long as the function is.
        holdConnection(request)
        return new Response(followStream(logs, past, heartbeatMs), init)
      },
      {
        params: t.Object({ fn_id: t.String() }),
        query: t.Object({
          follow: t.Optional(
            t.String({ description: '1: go on with new lines until the client goes' }),
          ),
          lines: t.Optional(
            t.String({
              description: `Newest lines to begin with, 0 to ${linesMax}`,
              default: '100',
            }),
          ),
        }),
        detail: { tags: ['Logs'], summary: 'Output of a function', description },
      },
    )
    .get(
      '/calls/:call_id/log',
      async ({ params }) => {
        const found = await logs.ofCall(params.call_id)
        const nodesHeaders = askedNodesHeaders(found)
        if (found.isKnown) {
          return new Response(textOf(found.lines), { headers: { ...headers, ...nodesHeaders } })
        }
        const answer = errorResponse(unknownCall(found.missing))
        for (const [name, value] of Object.entries(nodesHeaders)) answer.headers.set(name, value)
        return answer
      },
      {
        params: t.Object({ call_id: t.String() }),
        detail: { tags: ['Logs'], summary: 'Output of one call', description },
      },
    )
}

function unknownCall(missing: readonly number[]): FndError {
  const others = missing.length === 0 ? '' : `; node ${missing.join(' and ')} could not be asked`
  return new FndError('call-not-found', { detail: `no node remembers it${others}` })
}

function parseLines(text: string | undefined): number {
  if (text === undefined || text === '') return linesDefault
  const lines = Number(text)
  if (/^\d+$/.test(text) && lines <= linesMax) return lines
  throw new FndError('invalid-field', {
    field: 'lines',
    detail: `lines is a whole number from 0 to ${linesMax}`,
  })
}

function parseFollow(text: string | undefined): boolean {
  if (text === undefined || text === '0' || text === 'false') return false
  if (text === '' || text === '1' || text === 'true') return true
  throw new FndError('invalid-field', { field: 'follow', detail: 'follow is 1 or 0' })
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
 * The past, then what comes. The listener's promise waits until the client has read, so that a slow
 * client fills the bounded buffers of the followers, not the socket's queue.
 */
function followStream(
  logs: LogsOptions['logs'],
  past: FnLines,
  heartbeatMs: number,
): ReadableStream<Uint8Array> {
  const encoder = new TextEncoder()
  // Every node that has delivered lines waits on this promise until the client reads.
  let wanted: PromiseWithResolvers<void> | undefined
  let end: (() => void) | undefined
  let heartbeat: ReturnType<typeof setInterval> | undefined
  const read = () => {
    wanted?.resolve()
    wanted = undefined
  }
  return new ReadableStream<Uint8Array>({
    start(controller) {
      // The blank line makes the head of the answer go out even if there is no line yet.
      controller.enqueue(encoder.encode(past.lines.length > 0 ? textOf(past.lines) : '\n'))
      end = logs.follow(past, lines => {
        controller.enqueue(encoder.encode(textOf(lines)))
        if ((controller.desiredSize ?? 0) > 0) return
        wanted ??= Promise.withResolvers()
        return wanted.promise
      })
      heartbeat = setInterval(() => {
        if ((controller.desiredSize ?? 0) > 0) controller.enqueue(encoder.encode('\n'))
      }, heartbeatMs)
    },
    pull: read,
    cancel() {
      end?.()
      clearInterval(heartbeat)
      read()
    },
  })
}
