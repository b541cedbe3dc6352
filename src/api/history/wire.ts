/** The JSON of the history's routes. */

import type { RankedFn, Ranking, Series } from '../../history/cluster.ts'
import { type Figures, percentileMs } from '../../history/figures.ts'
import type { Query } from '../../history/query.ts'
import type { PastDeploy } from '../../store/state/kinds/versions/versions.ts'
import type { WireFigures, WireHistory, WireRankedFn, WireTop } from '../../wire/history.ts'
import { timeText } from '../objects/json.ts'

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
    last_exception: figures.lastException || undefined,
  }
}

function commonToWire({ fromMs, toMs }: Query, missing: readonly number[], nowMs: number) {
  const [since, until] = [timeText(fromMs), timeText(Math.min(toMs, nowMs))]
  return { since, until, missing_nodes: [...missing] }
}

export function seriesToWire(
  query: Query,
  series: Series,
  deploys: readonly PastDeploy[],
  nowMs: number,
): WireHistory {
  return {
    ...commonToWire(query, series.missing, nowMs),
    step_seconds: query.stepMs / 1000,
    total: figuresToWire(series.total),
    items: series.points.map(({ startMs, figures }) => ({
      time: timeText(startMs),
      ...figuresToWire(figures),
    })),
    deploys: deploys.map(({ atMs, name, version }) => ({
      time: timeText(atMs),
      function: name,
      version,
    })),
  }
}

export function topToWire(query: Query, ranking: Ranking, limit: number, nowMs: number): WireTop {
  const { fns, missing } = ranking
  const items = fns.slice(0, limit).map(rankedToWire)
  return { ...commonToWire(query, missing, nowMs), count: fns.length, items }
}

function rankedToWire(ranked: RankedFn): WireRankedFn {
  const { route, problem, figures, withdrawnErrors, backlog } = ranked
  const { app, fn } = route
  return {
    fn_id: fn.id,
    app_id: app.id,
    function: `${app.name}/${fn.name}`,
    problem: problem ?? null,
    ...figuresToWire(figures),
    queue_depth: backlog.depth,
    queue_oldest_ms: backlog.oldestMs,
    queue_failed: backlog.failed,
    withdrawn_errors: withdrawnErrors,
  }
}
