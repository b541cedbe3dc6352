/**
 * The routes of `fnd exec`. Output is one streamed response, and input is a series of requests to
 * any node, because proxies do not pass on a request body and a response at the same time.
 */
import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import { holdConnection } from '../../http/server/request.ts'
import { idFrom } from '../../http/url.ts'
import type { AdminDeps } from '../admin.ts'
import { jsonResponse } from '../objects/json.ts'
import { idParameter, wireObject } from '../objects/schemas.ts'
import { json, jsonLines, jsonLinesHeaders, responses } from '../openapi-parts.ts'

const cells = t.Number({ minimum: 0, maximum: 65_535, multipleOf: 1 })
const windowSize = { rows: cells, columns: cells }

export const execBody = wireObject(
  {
    command: t.Array(t.String({ pattern: '^[^\\x00]*$' }), {
      minItems: 1,
      description: 'A program and its arguments, or a single shell command line.',
    }),
    terminal: t.Optional(
      wireObject(
        { ...windowSize, type: t.Optional(t.String({ maxLength: 100, description: '`TERM`' })) },
        'Gives the command a terminal. All its output is then `stdout`.',
      ),
    ),
  },
  'A one-off command.',
)

export const execInputBody = wireObject(
  {
    offset: t.Number({ description: 'The position of `data` in the input.' }),
    data: t.Optional(t.String({ maxLength: 2 ** 20, description: 'In base64.' })),
    end: t.Optional(t.Boolean({ description: 'The input ends after `data`.' })),
    terminal: t.Optional(wireObject(windowSize, 'Its current size.')),
  },
  'Input for a one-off command. It is safe to repeat.',
)

export const execOffsetSchema = t.Object(
  { offset: t.Number() },
  { description: 'How much input was accepted so far. Send the rest again.' },
)

export type ExecRequest = typeof execBody.static & { readonly fnId: string }
export type ExecInput = typeof execInputBody.static

export type ExecEvent =
  | { readonly event: 'started'; readonly id: string }
  | { readonly event: 'stdout' | 'stderr'; readonly data: string }
  | { readonly event: 'exit'; readonly code: number; readonly out_of_memory: boolean }
  | { readonly event: 'failed'; readonly message: string }

/** Both reject with `FndError`. */
export interface OneOffs {
  /** Resolves with lines of `ExecEvent`. Cancelling them stops the command. */
  start(request: ExecRequest): Promise<ReadableStream<Uint8Array>>
  /** Resolves with the number of bytes accepted so far. */
  send(fnId: string, id: string, input: ExecInput): Promise<number>
}

export function execApi(oneOffs: OneOffs, guard: AdminDeps['guard']) {
  const fnParameter = { fn_id: idParameter('Id of the function') }
  return new Elysia()
    .post(
      '/fnd/v1/fns/:fn_id/exec',
      async ({ params, body: { command, terminal }, request }) => {
        refuseBrowser(request)
        const fnId = idFrom(params.fn_id)
        await guard.visitOf(request).record({ summary: summaryOf(command) })
        holdConnection(request)
        const events = await oneOffs.start({ fnId, command, ...(terminal && { terminal }) })
        return new Response(events, { headers: jsonLinesHeaders })
      },
      {
        params: t.Object(fnParameter),
        body: execBody,
        detail: {
          tags: ['Functions'],
          summary: 'Run a one-off command',
          description:
            '`event` is `started` with `id`, `stdout` or `stderr` with `data` in base64, and ' +
            'finally `exit` with `code` or `failed` with `message`. The command is stopped when ' +
            'the response is closed, and after 60 s without a request to its `/input`.',
          responses: responses({ 200: jsonLines }, 400, 403, 404, 503),
        },
      },
    )
    .post(
      '/fnd/v1/fns/:fn_id/exec/:exec_id/input',
      async ({ params, body, request }) => {
        refuseBrowser(request)
        const offset = await oneOffs.send(idFrom(params.fn_id), String(params.exec_id), body)
        return jsonResponse({ offset })
      },
      {
        params: t.Object({ ...fnParameter, exec_id: idParameter('`id` of the event `started`') }),
        body: execInputBody,
        detail: {
          tags: ['Functions'],
          summary: 'Send input to a one-off command, and keep it running',
          responses: responses({ 200: json('ExecOffset', 'The position') }, 400, 403, 404, 503),
        },
      },
    )
}

/** Without authentication, a function's page has an origin that the admin API accepts. */
function refuseBrowser({ headers }: Request): void {
  if (!headers.has('origin')) return
  throw new FndError('origin-forbidden', { message: 'Web pages may not run commands' })
}

/** Names only the program, because arguments and `NAME=value` may hold secrets. */
function summaryOf(command: readonly string[]): string {
  const line = command.join(' ')
  const program = /^[\w./-]{1,100}(?= |$)/.exec(line)?.[0] ?? 'a command'
  return line === program ? program : `${program} (arguments not recorded)`
}
