/** Formats the history for a terminal. Pure. */
import { countOf } from '../../../base/format.ts'
import type { WireFigures, WireRankedFn, WireTop } from '../../../wire/history.ts'
import type { WireServiceUsage } from '../../../wire/services.ts'
import { formatTable } from '../../output/table.ts'
import { plainText } from '../../output/terminal-text.ts'

const exceptionsMax = 8

export function durationText(ms: number | null): string {
  if (ms === null) return '-'
  const [unitMs, unit] = units.find(([size]) => ms >= size) ?? [1, 'ms']
  const count = ms / unitMs
  return `${count < 10 ? Number(count.toFixed(1)) : Math.round(count)}${unit}`
}

const units = [
  [86_400_000, 'd'],
  [3_600_000, 'h'],
  [60_000, 'm'],
  [1000, 's'],
] as const

/** Rounds down, so that 100% means all. */
function shareText({ calls, errors }: WireFigures): string {
  const percent = Math.floor((100 * errors) / calls)
  return percent < 1 ? '<1%' : `${percent}%`
}

function lastErrorText(figures: WireFigures, nowMs: number): string {
  const { last_error: error, last_error_at: at } = figures
  if (error === null || at === null) return ''
  const seconds = Math.max(1, Math.round((nowMs - Date.parse(at)) / 1000))
  const name = /^\d/.test(error) ? `status ${error}` : error
  return `${name} ${durationText(seconds * 1000)} ago`
}

function problemText(fn: WireRankedFn, nowMs: number): string {
  const parts = [
    fn.problem === 'behind' && `queue ${durationText(fn.queue_oldest_ms)} behind`,
    fn.problem === 'paused' && 'queue paused',
    lastErrorText(fn, nowMs),
    fn.queue_failures > 0 && `${countOf(fn.queue_failures, 'queued call')} failed`,
    fn.rate_limited > 0 && `${fn.rate_limited} rate-limited`,
  ]
  return parts.filter(Boolean).join(', ')
}

export function topText({ items, count, until }: WireTop, window: string): string {
  if (count === 0) return `no calls in the last ${window}`
  const table = formatTable(
    ['NAME', 'CALLS', 'ERRORS', 'P50', 'P99', 'COLD', 'WAIT', 'QUEUE', 'PROBLEM'],
    items.map(fn => [
      fn.function,
      String(fn.calls),
      fn.errors === 0 ? '0' : `${fn.errors} (${shareText(fn)})`,
      durationText(fn.p50_ms),
      durationText(fn.p99_ms),
      String(fn.cold_starts),
      durationText(fn.wait_mean_ms),
      `${fn.queue_depth}${fn.queue_failed === 0 ? '' : ` +${fn.queue_failed} failed`}`,
      problemText(fn, Date.parse(until)),
    ]),
  )
  const more = count > items.length ? [`and ${count - items.length} more`] : []
  return [table, ...more, ...exceptionLines(items)].join('\n')
}

export function usageLines(items: readonly WireServiceUsage[]): string[] {
  if (items.length === 0) return []
  const rows = items.map(one => [
    one.type === 'web' ? one.function : `${one.function} (${one.type})`,
    String(one.running),
    `${Math.round(one.memory_bytes / 2 ** 20)} MiB`,
    `${Math.round(one.cpu_cores * 100)}%`,
  ])
  return ['', ...formatTable(['SERVICE', 'RUNNING', 'MEMORY', 'CPU'], rows).split('\n')]
}

/** The exceptions of the worst functions go below the table, where a narrow terminal shows them. */
export function exceptionLines(items: readonly WireRankedFn[]): string[] {
  const thrown = items.filter(fn => fn.last_exception !== undefined).slice(0, exceptionsMax)
  const lines = thrown.map(fn => plainText(`${fn.function}: ${fn.last_exception}`))
  return lines.length === 0 ? [] : ['', ...lines]
}

/** The fields of `fnd fns show` for one period. */
export function summaryFields(name: string, total: WireFigures): [string, string][] {
  const { calls, errors, queue_depth: depth, queue_failures: failures } = total
  if (calls + depth + failures === 0 && !total.rate_limited) return [[name, 'no calls']]
  const counts = [
    countOf(calls, 'call'),
    `${countOf(errors, 'error')}${errors > 0 ? ` (${shareText(total)})` : ''}`,
    countOf(total.cold_starts, 'cold start'),
    total.rate_limited > 0 && `${total.rate_limited} rate-limited`,
    depth > 0 && `up to ${depth} queued`,
    failures > 0 && `${countOf(failures, 'queued call')} failed`,
  ]
  const [p50, p95, p99] = [total.p50_ms, total.p95_ms, total.p99_ms].map(durationText)
  const wait = `wait ${durationText(total.wait_mean_ms)}, at most ${durationText(total.wait_max_ms)}`
  const times: [string, string] = ['', `p50 ${p50}, p95 ${p95}, p99 ${p99}; ${wait}`]
  return [[name, counts.filter(Boolean).join(', ')], ...(total.p50_ms === null ? [] : [times])]
}

export function lastErrorFields(total: WireFigures, nowMs: number): [string, string][] {
  const text = lastErrorText(total, nowMs)
  const exception = total.last_exception === undefined ? '' : ` (${total.last_exception})`
  return text === '' ? [] : [['last error', text + exception]]
}
