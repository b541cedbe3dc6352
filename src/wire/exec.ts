/** One-off commands and test requests. */
import { t } from 'elysia'
import { userPattern } from '../model/images/user.ts'
import { fnParams, idParameter, oneOf, optional, wireObject } from './fields.ts'
import { group, type Json, type JsonValue, json, jsonLines } from './route.ts'

const cells = t.Number({ minimum: 0, maximum: 65_535, multipleOf: 1 })

const windowSize = { rows: cells, columns: cells }

const word = t.String({ pattern: '^[^\\x00]*$' })
const commandText = 'A program and its arguments, or a single shell command line.'

const terminal = t.Optional(
  wireObject(
    { ...windowSize, type: t.Optional(t.String({ maxLength: 100, description: '`TERM`' })) },
    'Gives the command a terminal. All its output is then `stdout`.',
  ),
)

const execBody = wireObject(
  { command: t.Array(word, { minItems: 1, description: commandText }), terminal },
  'A one-off command.',
)

const enterBody = wireObject(
  {
    command: t.Optional(t.Array(word, { description: `${commandText} Default: a shell.` })),
    user: t.Optional(
      t.String({ pattern: userPattern, description: "`USER[:GROUP]`. Default: the container's." }),
    ),
    workdir: t.Optional(
      t.String({
        pattern: '^/[^\\x00]*$',
        description: "An absolute path. Default: the container's working directory.",
      }),
    ),
    terminal,
  },
  'A command for a running container.',
)

export type EnterRequest = JsonValue<typeof enterBody.static> & { readonly fnId: string }

export type ExecRequest = JsonValue<typeof execBody.static> & {
  readonly fnId: string
  /** Set between nodes, once none has had the memory to start the command at once. */
  readonly mayWait?: boolean
}

const execInputBody = wireObject(
  {
    offset: t.Number({ description: 'The position of `data` in the input.' }),
    data: t.Optional(t.String({ maxLength: 2 ** 20, description: 'In base64.' })),
    end: t.Optional(t.Boolean({ description: 'The input ends after `data`.' })),
    terminal: t.Optional(wireObject(windowSize, 'Its current size.')),
  },
  'Input for a one-off command. It is safe to repeat.',
)
export type ExecInput = typeof execInputBody.static

const execOffsetSchema = () =>
  t.Object(
    { offset: t.Number() },
    {
      title: 'ExecOffset',
      description: 'How much input was accepted so far. Send the rest again.',
    },
  )

const execEventSchema = () =>
  t.Union([
    t.Object({ event: t.Literal('started'), id: t.String() }),
    t.Object({ event: oneOf(['stdout', 'stderr']), data: t.String() }),
    t.Object({
      event: t.Literal('exit'),
      code: t.Number(),
      out_of_memory: t.Boolean(),
      can_enter: t.Optional(
        t.Boolean({ description: 'It has failed beside a running container of its service.' }),
      ),
    }),
    t.Object({ event: t.Literal('failed'), message: t.String() }),
  ])
export type ExecEvent = Json<typeof execEventSchema>

const bodyFields = {
  body: optional('The body, if it is UTF-8.'),
  body_base64: optional('Any other body.'),
  truncated: t.Boolean({ description: 'The body is over 1 MiB, took over 10 s, or broke off.' }),
}

export const bodySchema = () => t.Object(bodyFields)
export type WireBody = Json<typeof bodySchema>

export const fnResponseSchema = () =>
  t.Object({
    status: t.Number(),
    headers: t.Array(t.Array(t.String()), { description: 'Pairs of name and value.' }),
    ...bodyFields,
  })
export type WireFnResponse = Json<typeof fnResponseSchema>

const testRequestBody = wireObject(
  {
    method: optional('Default: `POST`.'),
    path: optional('The path and query. Default: `/`.'),
    headers: t.Optional(t.Record(t.String(), t.String())),
    body: bodyFields.body,
    body_base64: bodyFields.body_base64,
  },
  'A request for the function.',
)
export type TestRequest = typeof testRequestBody.static

const testResponseSchema = () =>
  t.Object(
    {
      call_id: t.Nullable(t.String()),
      route: t.Nullable(
        t.String({ description: 'Where the call ran and why, as in `Fnd-Route`.' }),
      ),
      duration_ms: t.Number({ description: 'The time until the end of the body.' }),
      ...fnResponseSchema().properties,
    },
    {
      title: 'TestResponse',
      description: 'What a caller would have received, including errors of fnd.',
    },
  )
export type WireTestResponse = Json<typeof testResponseSchema>

export const execRoutes = group({ tag: 'Functions', isCounted: false })({
  'POST /fnd/v1/fns/:fn_id/exec': {
    summary: 'Run a one-off command',
    description:
      '`event` is `started` with `id`, `stdout` or `stderr` with `data` in base64, and ' +
      'finally `exit` with `code` or `failed` with `message`. The command is stopped when the ' +
      'response is closed, and after 60 s without a request to its `/input`.',
    note: 'The response is JSON lines. Requests with an `Origin` header are refused, also at `/input`.',
    params: fnParams,
    body: execBody,
    response: jsonLines(execEventSchema),
    errors: [400, 403, 404, 503],
  },
  'POST /fnd/v1/fns/:fn_id/enter': {
    summary: "Run a command in a service's running container",
    description: 'The response, the input and the end of the command are those of `/exec`.',
    note: 'Its input also goes to `/exec/:exec_id/input`.',
    params: fnParams,
    body: enterBody,
    response: jsonLines(execEventSchema),
    errors: [400, 403, 404, 409, 503],
  },
  'POST /fnd/v1/fns/:fn_id/exec/:exec_id/input': {
    summary: 'Send input to a one-off command, and keep it running',
    params: t.Object({
      ...fnParams.properties,
      exec_id: idParameter('`id` of the event `started`'),
    }),
    body: execInputBody,
    response: json(execOffsetSchema, 'The position'),
    errors: [400, 403, 404, 503],
  },
  'POST /fnd/v1/fns/:fn_id/test': {
    summary: 'Send a test request to a function',
    description: "An ordinary call, for which the token replaces the app's invoke key.",
    note: 'Returns `status`, `headers`, `body` or `body_base64`, `truncated`, `duration_ms`, `call_id` and `route`.',
    params: fnParams,
    body: testRequestBody,
    response: json(testResponseSchema, 'The response'),
    errors: [400, 404, 413],
  },
})
