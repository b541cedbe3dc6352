/** The charts of the history, for one function, one app or all. */

import { useMemo } from 'preact/hooks'
import type { WireFigures, WireHistory } from '../../wire/history.ts'
import { compact, count, duration, percent } from '../lib/format.ts'
import { markersOf } from '../lib/markers.ts'
import { api } from '../state/api.ts'
import { route } from '../state/location.ts'
import { type Query, useQuery } from '../state/query.ts'
import { Chart } from '../ui/chart.tsx'
import { Choice, Loaded } from '../ui/layout.tsx'

const steps: Readonly<Record<string, string>> = {
  '1h': '1m',
  '6h': '5m',
  '24h': '20m',
  '7d': '3h',
  '30d': '12h',
}
const ranges = Object.keys(steps)

function currentRange(): string {
  return ranges.find(range => range === route.value.params.range) ?? '1h'
}

export function RangeChoice() {
  const options = Object.fromEntries(ranges.map(range => [range, range]))
  return (
    <Choice kind="segments" label="Range" param="range" value={currentRange()} options={options} />
  )
}

interface Subject {
  readonly fnId?: string | undefined
  readonly appId?: string | undefined
}

export function useHistory({ fnId, appId }: Subject): Query<WireHistory> {
  const since = currentRange()
  const target = api('GET /fnd/v1/history', {
    query: { fn_id: fnId, app_id: appId, since, step: steps[since] },
  })
  return useQuery(target, { everyMs: 10_000, keepsData: true })
}

export function useSeries(history: WireHistory, isOneFn: boolean) {
  const { items, total } = history
  const markers = markersOf(history, isOneFn)
  const times = useMemo(() => items.map(item => Date.parse(item.time) / 1000), [items])
  const of = (
    label: string,
    color: string,
    key: Exclude<keyof WireFigures, 'last_error' | 'last_error_at' | 'last_exception'>,
  ) => {
    return { label, color, values: items.map(item => item[key]), total: total[key] }
  }
  return {
    of,
    counts: { times, markers, kind: 'bars', format: count, formatAxis: compact } as const,
  }
}

/** For one app or for all. */
export function TrafficCharts({ appId }: { appId?: string }) {
  return <Loaded query={useHistory({ appId })}>{history => <Traffic history={history} />}</Loaded>
}

export function Traffic({ history, isOneFn = false }: { history: WireHistory; isOneFn?: boolean }) {
  const { of, counts } = useSeries(history, isOneFn)
  const { calls, errors, p95_ms: p95 } = history.total
  return (
    <div class="columns three">
      <Chart
        {...counts}
        title="Calls"
        headline={compact(calls)}
        note={`in the last ${currentRange()}`}
        series={[of('Calls', 'chart', 'calls'), of('Cold starts', 'chart-warn', 'cold_starts')]}
      />
      <Chart
        {...counts}
        title="Errors"
        headline={percent(errors, calls)}
        note="of all calls"
        series={[of('Errors', 'chart-bad', 'errors')]}
      />
      <Chart
        times={counts.times}
        markers={counts.markers}
        kind="lines"
        format={duration}
        title="Latency"
        headline={duration(p95)}
        note="p95"
        series={[
          of('p50', 'chart-good', 'p50_ms'),
          of('p95', 'chart', 'p95_ms'),
          of('p99', 'chart-faint', 'p99_ms'),
          of('Mean wait', 'chart-warn', 'wait_mean_ms'),
        ]}
      />
    </div>
  )
}
