/** Queued calls. */
import { t } from 'elysia'
import { finishedStates, type ShownState, unfinishedStates } from '../model/queue/call-states.ts'
import { bodySchema, fnResponseSchema } from './exec.ts'
import { fnParams, idParameter, listOf, oneOf, optional } from './fields.ts'
import { bytes, group, type Json, json, noBody } from './route.ts'

const allStates: readonly ShownState[] = [...unfinishedStates, ...finishedStates]

export const stateNames = new Map<string, readonly ShownState[]>([
  ...allStates.map(state => [state, [state]] as const),
  ['unfinished', unfinishedStates],
  ['all', allStates],
])

export const stateList = [...stateNames.keys()].join(', ')

const filterQuery = {
  fn_id: optional('Only calls of these functions, separated by commas'),
  state: optional(`Only calls in these states, separated by commas: ${stateList}`),
  key: optional('Only calls with this `Fnd-Key`'),
}

export type FilterQuery = { readonly [Name in keyof typeof filterQuery]?: string | undefined }

const callParams = t.Object({
  call_id: t.String({
    description: 'The id, or `<id>.<MAC>` from `Location`, which needs no token',
  }),
})

const waitQuery = t.Object({ wait: optional('Seconds to wait for the call to finish, up to 300') })

const targetQuery = { to: optional('The id of the function to run instead') }

const text = t.Optional(t.String())

export const callSchema = () =>
  t.Object(
    {
      call_id: t.String(),
      fn_id: t.String(),
      function: optional('`app/name`'),
      delivery_to: optional('The URL, if the call delivers a result.'),
      key: optional('Its `Fnd-Key`. Needs a token.'),
      state: oneOf(allStates),
      queue_paused: t.Optional(t.Boolean()),
      created_at: t.String(),
      not_before: t.Optional(t.String()),
      running: t.Optional(t.Object({ node: t.String(), since: t.String() })),
      ended_at: t.Optional(t.String()),
      kept_until: t.Optional(t.String()),
      attempts: t.Array(
        t.Object({
          node: t.String(),
          started_at: t.String(),
          ended_at: t.String(),
          status: t.Optional(t.Number()),
          error: t.Optional(t.String()),
          exception: optional('The first line of what the function threw. Needs a token.'),
        }),
      ),
    },
    { title: 'Call', description: 'A queued call with its attempts.' },
  )
export type WireCall = Json<typeof callSchema>

const receiptSchema = () =>
  t.Object({ index: t.Number(), term: t.Number(), acked_by: t.Array(t.String()) })

export const acceptedSchema = () =>
  t.Object(
    { call_id: t.String(), ...receiptSchema().properties },
    { title: 'AcceptedCall', description: 'A call that was queued.' },
  )
export type WireAccepted = Json<typeof acceptedSchema>

const batchSchema = () =>
  t.Object({
    calls: t.Array(t.Object({ call_id: t.String(), location: t.String() })),
    ...receiptSchema().properties,
  })
export type WireBatch = Json<typeof batchSchema>

const previewSchema = () =>
  t.Object(
    {
      request: t.Object({
        method: t.Nullable(t.String()),
        url: t.Nullable(t.String()),
        content_type: t.Nullable(t.String()),
        ...bodySchema().properties,
      }),
      response: t.Nullable(fnResponseSchema()),
    },
    { title: 'CallPreview', description: 'What a call received and returned.' },
  )
export type WirePreview = Json<typeof previewSchema>

const backlogSchema = () =>
  t.Object(
    {
      fn_id: t.String(),
      function: t.Optional(t.String()),
      deleted: t.Boolean(),
      paused: t.Boolean(),
      unfinished: t.Number(),
      failed: t.Number(),
    },
    { title: 'Backlog', description: 'The stored calls of a function.' },
  )
export type WireBacklog = Json<typeof backlogSchema>

const countSchema = () =>
  t.Object({ count: t.Number() }, { title: 'CallCount', description: 'How many calls match.' })

const changedSchema = () =>
  t.Object(
    { count: t.Number(), skipped: t.Optional(t.Number()), early: t.Optional(t.Number()) },
    { title: 'ChangedCalls', description: 'How many calls were changed.' },
  )

const recordSchema = () =>
  t.Object(
    {
      id: t.String(),
      status: t.String(),
      error: t.Optional(t.String()),
      created_at: t.String(),
      started_at: t.String(),
      completed_at: t.String(),
      app_id: t.String(),
      fn_id: t.String(),
    },
    { title: 'CallRecord', description: "A queued call in the form of Fn's call records." },
  )

export const callRoutes = group({ tag: 'Calls', isCounted: false, isRaw: true })({
  'GET /fnd/v1/calls/:call_id': {
    summary: 'Get the state and attempts of a queued call',
    note: 'See [Getting the result](../topics/queue.md#getting-the-result).',
    params: callParams,
    query: waitQuery,
    response: json(callSchema),
    errors: [400, 404, 503],
  },
  'GET /fnd/v1/calls/:call_id/response': {
    summary: "Get the function's response to a call",
    params: callParams,
    query: waitQuery,
    response: bytes('*/*'),
    errors: [400, 404, 409, 503],
  },
  'DELETE /fnd/v1/calls/:call_id': {
    summary: 'Cancel a waiting or running call',
    params: callParams,
    response: json(callSchema),
    errors: [404, 409, 503],
  },
  'POST /fnd/v1/calls/:call_id/redrive': {
    summary: 'Run a finished call again',
    note: '`to` is the id of another function that gets the call.',
    params: callParams,
    query: t.Object(targetQuery, { additionalProperties: true }),
    statuses: [202],
    response: json(() => t.Object({ ...callSchema().properties, early: t.Optional(t.Number()) })),
    errors: [404, 409, 429, 503],
  },
  'POST /invoke/:fn_id/batch': {
    summary: 'Enqueue up to 1,000 calls atomically',
    description: 'NDJSON, one call a line: `{"body": …, "key": "a", "delay": "90s"}`.',
    note: 'See [Batches](../topics/queue.md#batches).',
    params: t.Object({ fn_id: t.String() }),
    statuses: [202],
    response: json(batchSchema),
    errors: [400, 401, 404, 413, 429, 503],
  },
  'GET /fnd/v1/calls': {
    summary: 'List queued calls, newest first',
    note: '`fn_id` and `state` are lists with commas. A filtered page may be short or empty, and still have a `next_cursor`.',
    query: t.Object({
      ...filterQuery,
      cursor: optional('`next_cursor` of the previous page'),
      per_page: optional('1 to 100'),
    }),
    response: json(listOf(callSchema)),
    errors: [400, 404, 503],
  },
  'GET /fnd/v1/calls/:call_id/request': {
    summary: 'Get the request body of a call',
    params: callParams,
    response: bytes('*/*'),
    errors: [404, 503],
  },
  'POST /fnd/v1/calls/:call_id/drop': {
    summary: 'Delete a finished call',
    params: callParams,
    response: noBody(),
    errors: [404, 409, 503],
  },
  'GET /fnd/v1/calls/:call_id/preview': {
    summary: "Get a call's request and response as JSON",
    note: '`request` and `response` have up to 1 MiB of each body.',
    params: t.Object({ call_id: t.String() }),
    response: json(previewSchema),
    errors: [404, 503],
  },
  'POST /fnd/v1/calls/:call_id/replay': {
    summary: 'Queue a copy of a finished call, with this body',
    note: '`to` is the id of another function that gets the copy.',
    params: t.Object({ call_id: t.String() }),
    query: t.Object(targetQuery),
    rawBody: { type: '*/*', schema: () => t.String(), isOptional: true },
    statuses: [202],
    response: json(acceptedSchema),
    errors: [404, 409, 413, 429, 503],
  },
  'GET /fnd/v1/queues': {
    summary: 'Count the unfinished and failed calls of each function',
    note: 'An item has `fn_id`, `function`, the counts `unfinished` and `failed`, and whether it is `paused` or `deleted`.',
    response: json(listOf(backlogSchema)),
    errors: [404, 503],
  },
  'GET /fnd/v1/matching-calls': {
    summary: 'Count the calls that a change with this filter would find',
    note: 'The states must be all finished or all unfinished, and the default is `failed`.',
    query: t.Object(filterQuery),
    response: json(countSchema),
    errors: [400, 404, 503],
  },
  'POST /fnd/v1/matching-calls/cancel': {
    summary: 'Cancel all calls that match',
    note: 'Returns their `count`. See [Changing many calls](../topics/queue.md#finding-and-retrying-failed-calls).',
    query: t.Object(filterQuery),
    response: json(changedSchema),
    errors: [400, 404, 503],
  },
  'POST /fnd/v1/matching-calls/redrive': {
    summary: 'Run all calls that match again',
    note: '`to` is the id of another function that gets them. Returns their `count`, `skipped` for calls that no function can take, and `early` for those that now [run before their delay is over](../topics/queue.md#finding-and-retrying-failed-calls).',
    query: t.Object({ ...filterQuery, ...targetQuery }),
    response: json(changedSchema),
    errors: [400, 404, 409, 429, 503],
  },
  'POST /fnd/v1/matching-calls/drop': {
    summary: 'Delete all calls that match',
    note: 'Returns their `count`.',
    query: t.Object(filterQuery),
    response: json(changedSchema),
    errors: [400, 404, 503],
  },
  'POST /fnd/v1/failed-calls/redrive': {
    summary: 'Run all failed calls again',
    note: 'Returns their `count`.',
    query: t.Object({ fn_id: filterQuery.fn_id }),
    response: json(changedSchema),
    errors: [404, 429, 503],
  },
  'POST /fnd/v1/failed-calls/drop': {
    summary: 'Delete all failed calls',
    note: 'Returns their `count`.',
    query: t.Object({ fn_id: filterQuery.fn_id }),
    response: json(changedSchema),
    errors: [404, 503],
  },
  'POST /fnd/v1/queue/resume': {
    summary: 'Resume queued calls and schedules after a paused restore',
    note: 'It undoes [`fnd restore --paused`](../topics/backups.md#a-restore-drill), and returns `was_paused`.',
    response: json(() => t.Object({ was_paused: t.Boolean() })),
    errors: [404, 503],
  },
  'GET /v2/fns/:fn_id/calls': {
    summary: 'List call records, newest first',
    note: 'The records describe queued calls, in the format that Fn had until 2019. Synchronous calls have no records.',
    params: fnParams,
    query: t.Object({ cursor: text, per_page: text, from_time: text, to_time: text }),
    response: json(listOf(recordSchema)),
    errors: [400, 404, 503],
  },
  'GET /v2/fns/:fn_id/calls/:call_id': {
    summary: 'Get the record of a queued call',
    params: t.Object({ ...fnParams.properties, call_id: idParameter('Id of the call') }),
    response: json(recordSchema),
    errors: [404, 503],
  },
  'GET /v2/fns/:fn_id/calls/:call_id/log': {
    summary: 'Get the output of a call',
    params: t.Object({ ...fnParams.properties, call_id: idParameter('Id of the call') }),
    response: json(() => t.Object({ call_id: t.String(), log: t.String() })),
    errors: [404, 503],
  },
})
