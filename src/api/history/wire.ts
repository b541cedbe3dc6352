/** The JSON of the history's routes. */
import { type Static, t } from 'elysia'
import type { RankedFn, Ranking, Series } from '../../history/cluster.ts'
import { type Figures, percentileMs } from '../../history/figures.ts'
import type { Query } from '../../history/query.ts'
import { timeText } from '../objects/json.ts'

const latency = t.Nullable(t.Number({ description: 'Within 5%; null without calls.' }))

const figuresSchema = t.Object({
  calls: t.Number({ description: 'Calls that ended; each attempt of a queued call is one.' }),
  errors: t.Number(),
  rate_limited: t.Number({ description: 'Refused with 429; not among calls or errors.' }),
  p50_ms: latency,
  p95_ms: latency,
  p99_ms: latency,
  cold_starts: t.Number({ description: 'Calls that waited for an instance to start.' }),
  wait_mean_ms: t.Number({ description: 'Time spent waiting for a slot.' }),
  wait_max_ms: t.Number(),
  queue_depth: t.Number({ description: 'Unfinished queued calls: the peak, or in a ranking now.' }),
  queue_failures: t.Number({ description: 'Queued calls that failed for good in this time.' }),
  last_error: t.Nullable(t.String({ description: "An error code, or the function's status." })),
  last_error_at: t.Nullable(t.String()),
})

const common = {
  since: t.String({ description: 'The start of the first step.' }),
  until: t.String({ description: 'The end of the last step, or now.' }),
  missing_nodes: t.Array(t.Number(), { description: 'The nodes that did not respond.' }),
}

export const historySchema = t.Object(
  {
    ...common,
    step_seconds: t.Number(),
    total: figuresSchema,
    items: t.Array(t.Object({ time: t.String(), ...figuresSchema.properties })),
  },
  { description: 'A time series of a function, an app or all functions.' },
)

const rankedSchema = t.Object({
  fn_id: t.String(),
  app_id: t.String(),
  function: t.String({ description: '`app/name`' }),
  problem: t.Nullable(t.String({ description: '`failing`, `behind` or `paused`.' })),
  ...figuresSchema.properties,
  queue_oldest_ms: t.Number({ description: 'How long the first unfinished call has been due.' }),
  queue_failed: t.Number({ description: 'Failed calls that are stored, of any age.' }),
})

export const topSchema = t.Object(
  {
    ...common,
    count: t.Number({ description: 'The number of functions before `limit` was applied.' }),
    items: t.Array(rankedSchema),
  },
  { description: 'The active functions, worst first.' },
)

export type WireFigures = Static<typeof figuresSchema>
export type WireHistory = Static<typeof historySchema>
export type WireRankedFn = Static<typeof rankedSchema>
export type WireTop = Static<typeof topSchema>

function figuresToWire(figures: Figures): WireFigures {
  const { calls, errors, waitMs, lastError, lastErrorMs } = figures
  const percentile = (share: number) => {
    const ms = percentileMs(figures, share)
    return ms === undefined ? null : Number(ms.toPrecision(3))
  }
  return {
    calls,
    errors,
    rate_limited: figures.rateLimited,
    p50_ms: percentile(0.5),
    p95_ms: percentile(0.95),
    p99_ms: percentile(0.99),
    cold_starts: figures.coldStarts,
    wait_mean_ms: calls === 0 ? 0 : Math.round((waitMs / calls) * 100) / 100,
    wait_max_ms: figures.waitMsMax,
    queue_depth: figures.queueDepth,
    queue_failures: figures.queueFailures,
    last_error: lastError || null,
    last_error_at: lastError ? timeText(lastErrorMs) : null,
  }
}

function commonToWire({ fromMs, toMs }: Query, missing: readonly number[], nowMs: number) {
  const [since, until] = [timeText(fromMs), timeText(Math.min(toMs, nowMs))]
  return { since, until, missing_nodes: [...missing] }
}

export function seriesToWire(query: Query, series: Series, nowMs: number): WireHistory {
  return {
    ...commonToWire(query, series.missing, nowMs),
    step_seconds: query.stepMs / 1000,
    total: figuresToWire(series.total),
    items: series.points.map(({ startMs, figures }) => ({
      time: timeText(startMs),
      ...figuresToWire(figures),
    })),
  }
}

export function topToWire(query: Query, ranking: Ranking, limit: number, nowMs: number): WireTop {
  const { fns, missing } = ranking
  const items = fns.slice(0, limit).map(rankedToWire)
  return { ...commonToWire(query, missing, nowMs), count: fns.length, items }
}

function rankedToWire({ route: { app, fn }, problem, figures, backlog }: RankedFn): WireRankedFn {
  return {
    fn_id: fn.id,
    app_id: app.id,
    function: `${app.name}/${fn.name}`,
    problem: problem ?? null,
    ...figuresToWire(figures),
    queue_depth: backlog.depth,
    queue_oldest_ms: backlog.oldestMs,
    queue_failed: backlog.failed,
  }
}
