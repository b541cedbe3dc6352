/** The history of calls, and the ranking of functions. */
import { t } from 'elysia'
import { limitMax, optional, timeForms } from './fields.ts'
import { group, type Json, json } from './route.ts'

const latency = () => t.Nullable(t.Number({ description: 'Within 5%; null without calls.' }))

const figuresSchema = () =>
  t.Object({
    calls: t.Number({ description: 'Calls that ended; each attempt of a queued call is one.' }),
    errors: t.Number(),
    rate_limited: t.Number({ description: 'Refused with 429; not among calls or errors.' }),
    p50_ms: latency(),
    p95_ms: latency(),
    p99_ms: latency(),
    cold_starts: t.Number({ description: 'Calls that waited for an instance to start.' }),
    wait_mean_ms: t.Number({
      description: 'Time from when a call could have run until it got a slot.',
    }),
    wait_max_ms: t.Number(),
    queue_depth: t.Number({
      description: 'Unfinished queued calls: the peak, or in a ranking now.',
    }),
    queue_failures: t.Number({ description: 'Queued calls that failed for good in this time.' }),
    last_error: t.Nullable(t.String({ description: "An error code, or the function's status." })),
    last_error_at: t.Nullable(t.String()),
    last_exception: optional('The first line of what the function threw at that error.'),
  })
export type WireFigures = Json<typeof figuresSchema>

const common = () => ({
  since: t.String({ description: 'The start of the first step.' }),
  until: t.String({ description: 'The end of the last step, or now.' }),
  missing_nodes: t.Array(t.Number(), { description: 'The nodes that did not respond.' }),
})

export const deploysMax = 200

const deploySchema = () =>
  t.Object({
    time: t.String(),
    function: t.String({ description: '`app/name`' }),
    version: t.Number(),
  })
export type WirePastDeploy = Json<typeof deploySchema>

const historySchema = () =>
  t.Object(
    {
      ...common(),
      step_seconds: t.Number(),
      total: figuresSchema(),
      items: t.Array(t.Object({ time: t.String(), ...figuresSchema().properties })),
      deploys: t.Array(deploySchema(), {
        description: `Up to ${deploysMax} kept versions from this time, newest first.`,
      }),
    },
    { title: 'History', description: 'A time series of a function, an app or all functions.' },
  )
export type WireHistory = Json<typeof historySchema>

const rankedSchema = () =>
  t.Object({
    fn_id: t.String(),
    app_id: t.String(),
    function: t.String({ description: '`app/name`' }),
    problem: t.Nullable(t.String({ description: '`failing`, `behind` or `paused`.' })),
    ...figuresSchema().properties,
    queue_oldest_ms: t.Number({ description: 'How long the first unfinished call has been due.' }),
    queue_failed: t.Number({ description: 'Failed calls that are stored, of any age.' }),
    withdrawn_errors: t.Number({
      description: 'The `errors` of versions that no longer get calls.',
    }),
  })
export type WireRankedFn = Json<typeof rankedSchema>

const topSchema = () =>
  t.Object(
    {
      ...common(),
      count: t.Number({ description: 'The number of functions before `limit` was applied.' }),
      items: t.Array(rankedSchema()),
    },
    { title: 'Top', description: 'The active functions, worst first.' },
  )
export type WireTop = Json<typeof topSchema>

export const historyRoutes = group({ tag: 'Monitoring', isCounted: false })({
  'GET /fnd/v1/history': {
    summary: 'Get calls, errors and latency over time',
    note: 'See [the parameters and fields](../topics/api.md#reading-the-history-over-http).',
    query: t.Object({
      fn_id: optional('Only this function'),
      app_id: optional('Only this app'),
      since: optional(`From ${timeForms}; an hour before \`until\``),
      until: optional('Given like `since`; now by default'),
      step: optional('Whole minutes within the last day, otherwise whole hours'),
    }),
    response: json(historySchema, 'One item for each step'),
    errors: [400, 404, 503],
  },
  'GET /fnd/v1/top': {
    summary: 'Rank the active functions, worst first',
    note: 'See [the parameters and fields](../topics/api.md#reading-the-history-over-http).',
    query: t.Object({
      app_id: optional('Only this app'),
      window: optional('From `1m` to `24h`; `5m` by default'),
      limit: optional(`Functions to return, up to ${limitMax}; 50 by default`),
    }),
    response: json(topSchema, 'The ranking'),
    errors: [400, 404, 503],
  },
})
