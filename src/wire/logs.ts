/** The output of functions. */
import { t } from 'elysia'
import { optional, timeForms } from './fields.ts'
import { group, type Json, jsonLines } from './route.ts'

export const linesMax = 100_000

export const linesDefault = 100

export const grepLengthMax = 256

const newestParameters = {
  lines: optional(
    `Number of recent lines, 0 to ${linesMax} or \`all\`; ${linesDefault} by default`,
  ),
  follow: optional('`1` streams new lines until the client disconnects'),
}

const searchParameters = {
  app_id: optional('Only this app, including its deleted functions'),
  fn_id: optional('Only this function'),
  call_id: optional('Only this call; `lines` then defaults to `all`'),
  since: optional(`From ${timeForms}; \`lines\` then defaults to \`all\``),
  until: optional('Before this time, given like `since`'),
  grep: optional(`Only lines that contain this text, of up to ${grepLengthMax} characters`),
  ignore_case: optional('`1` makes `grep` ignore case'),
  stream: optional('Only `stdout` or `stderr`'),
  process: optional('Only this process, such as `worker.1`, or this type, such as `worker`'),
  version: optional('Only the version with this number'),
  before: optional('Only lines before the one with this `cursor`'),
  after: optional('Only lines after the one with this `cursor`'),
  ...newestParameters,
}

export type LogParameters = {
  readonly [Name in keyof typeof searchParameters]?: string | undefined
}

const logLineSchema = () =>
  t.Object(
    {
      app: t.String(),
      app_id: t.String(),
      fn: t.String(),
      fn_id: t.String(),
      process: t.Nullable(t.String({ description: 'Such as `web` or `worker.1`.' })),
      version: t.Nullable(t.Number()),
      call_id: t.String(),
      node: t.Number(),
      time: t.String(),
      stream: t.String(),
      text: t.String(),
      cursor: t.Optional(t.String()),
    },
    { title: 'LogLine', description: 'A line that a function printed.' },
  )
export type WireLogLine = Json<typeof logLineSchema>

const logDescription =
  'Covers all nodes. Each line is a JSON object with app, app_id, fn, fn_id, call_id ' +
  '(empty before the first call of an instance), node, time, stream (stdout or stderr), ' +
  'text, cursor, process and version. Ignore blank lines. `Fnd-Truncated` is set if `lines` ' +
  'left out older lines, and `Fnd-Missing-Nodes` lists the nodes that did not respond.'

export const logRoutes = group({ tag: 'Logs', isCounted: false })({
  'GET /fnd/v1/logs': {
    summary: 'Search the output of functions',
    description: logDescription,
    note: 'See [Reading logs over HTTP](../topics/api.md#reading-logs-over-http).',
    query: t.Object(searchParameters),
    response: jsonLines(logLineSchema),
  },
  'GET /fnd/v1/fns/:fn_id/logs': {
    summary: 'Get the output of a function',
    description: logDescription,
    params: t.Object({ fn_id: t.String() }),
    query: t.Object(newestParameters),
    response: jsonLines(logLineSchema),
  },
  'GET /fnd/v1/calls/:call_id/log': {
    summary: 'Get the output of a call',
    description: logDescription,
    note: 'The response is empty if the call printed nothing, and 404 `call-not-found` if no node has it.',
    params: t.Object({ call_id: t.String() }),
    response: jsonLines(logLineSchema),
  },
})
