/** Gauges and counters of the node's components, read from them at scrape time. */

import { bundleRows, raftRows, registerPeers } from './raft-metrics.ts'
import { type Row, registerRows, type Sample, type SeriesRegistry } from './series.ts'
import type {
  BalancerStats,
  FnInstances,
  ImageStats,
  LogStats,
  MetricSources,
  PoolStats,
  QueueStats,
  ScaleStats,
  SyslogStats,
} from './sources.ts'

const poolRows: readonly Row<PoolStats>[] = [
  ['fn_util_mem_used', pool => pool.memoryUsedBytes],
  ['fn_util_mem_avail', pool => Math.max(0, pool.memoryBytesMax - pool.memoryUsedBytes)],
  ['fnd_queue_waiting', pool => pool.waiting],
  ['fnd_pool_memory_bytes', pool => pool.memoryBytesMax],
  ['fnd_pool_spare_workers', pool => pool.spareRuntimes],
  ['fnd_pool_starts_total', pool => pool.startsTotal],
  ['fnd_pool_start_failures_total', pool => pool.startFailuresTotal],
]

const logRows: readonly Row<LogStats>[] = [
  ['fnd_log_held_bytes', logs => logs.heldBytes],
  ['fnd_log_disk_bytes', logs => logs.diskBytes],
  ['fnd_log_dropped_lines_total', logs => logs.droppedLinesTotal],
  ['fnd_log_lines_total', logs => logs.linesTotal],
  ['fnd_log_discarded_bytes_total', logs => logs.discardedBytesTotal],
  ['fnd_log_followers', logs => logs.followers],
]

const syslogRows: readonly Row<SyslogStats>[] = [
  ['fnd_syslog_sent_total', syslog => syslog.sentTotal],
  ['fnd_syslog_dropped_total', syslog => syslog.droppedTotal],
  ['fnd_syslog_failures_total', syslog => syslog.failuresTotal],
  ['fnd_syslog_held_bytes', syslog => syslog.heldBytes],
  ['fnd_syslog_connections', s => s.connections],
]

const imageRows: readonly Row<ImageStats>[] = [
  ['fnd_images', images => images.images],
  ['fnd_images_bytes', images => images.bytes],
  ['fnd_images_removed_total', images => images.removed],
  ['fnd_image_pulls_total', images => images.pulls],
  ['fnd_image_pull_failures_total', images => images.pullFailures],
]

const queueRows: readonly Row<QueueStats>[] = [
  ['fnd_async_waiting', stats => stats.waiting],
  ['fnd_async_failed', stats => stats.failed],
  ['fnd_async_done', stats => stats.done],
  ['fnd_async_keys', stats => stats.idempotencyKeys],
  ['fnd_async_bytes', stats => stats.bytes],
  ['fnd_async_file_bytes', stats => stats.fileBytes],
]

const balancerRows: readonly Row<BalancerStats>[] = [
  ['fnd_lb_served_total', stats => stats.served],
  ['fnd_lb_refused_total', stats => stats.refused],
  ['fnd_lb_moved_total', stats => stats.moved],
  ['fnd_lb_way_seconds_total', stats => stats.wayMs / 1000],
]

const instanceStates = ['wait', 'start', 'idle', 'paused', 'busy'] as const

const noPeers = () => []

export function registerNodeMetrics(registry: SeriesRegistry, sources: MetricSources): void {
  const { pool, raft, peers, bundles, queue, logs, syslog, images, dataFreeBytes } = sources
  const { balancer, scale } = sources
  if (pool !== undefined) registerPool(registry, pool)
  if (raft !== undefined) {
    registerRows(registry, raftRows, raft)
    registerPeers(registry, peers ?? noPeers)
  }
  if (bundles !== undefined) registerRows(registry, bundleRows, bundles)
  if (queue !== undefined) registerRows(registry, queueRows, queue)
  if (logs !== undefined) registerRows(registry, logRows, logs)
  if (syslog !== undefined) registerRows(registry, syslogRows, syslog)
  if (images !== undefined) registerRows(registry, imageRows, images)
  if (balancer !== undefined) registerBalancer(registry, balancer)
  if (scale !== undefined) registerScale(registry, scale)
  if (dataFreeBytes !== undefined) {
    registry.add({
      name: 'fnd_data_free_bytes',
      samples: () => [{ value: dataFreeBytes() }],
    })
  }
}

function registerBalancer(registry: SeriesRegistry, source: () => BalancerStats): void {
  registry.add({
    name: 'fnd_lb_calls_total',
    *samples(): Generator<Sample> {
      for (const { where, why, calls } of source().placed()) {
        yield { value: calls, labels: { where, why } }
      }
    },
  })
  registerRows(registry, balancerRows, source)
}

function registerScale(registry: SeriesRegistry, source: () => ScaleStats | undefined): void {
  registry.add({
    name: 'fnd_scale_nodes_wanted',
    *samples(): Generator<Sample> {
      const stats = source()
      if (stats !== undefined) yield { value: stats.wanted }
    },
  })
  registry.add({
    name: 'fnd_scale_nodes_to_add',
    *samples(): Generator<Sample> {
      const stats = source()
      if (stats === undefined) return
      yield { value: stats.wanted - stats.there, labels: { reason: stats.reason } }
    },
  })
}

function registerPool(registry: SeriesRegistry, source: () => PoolStats): void {
  registerRows(registry, poolRows, source)
  registry.add({
    name: 'fnd_pool_instances',
    samples: () =>
      instanceStates.map(state => ({ value: source().instances[state], labels: { state } })),
  })
  registry.add({
    name: 'fn_container_evictions',
    samples: () => [{ value: source().evictionsTotal, labels: { container_state: 'idle' } }],
  })
  for (const state of instanceStates) {
    registry.add({
      name: `fn_container_${state}_total`,
      samples: () =>
        containerRows(source().fns).map(fn => ({ value: fn[state], labels: containerLabels(fn) })),
    })
  }
}

/** Limit on the scrape text of all per-function instance series. */
const containersBytesMax = 200_000
const containerSampleBytes = 70

/** One row per function up to the size limit; the rest are summed under the label `other`. */
function containerRows(all: Iterable<FnInstances>): readonly FnInstances[] {
  // Versions of a function may share an image, and so their labels.
  const byLabels = Map.groupBy(all, ({ fnId, image }) => `${fnId} ${image}`)
  const fns = Array.from(byLabels.values(), same => same.reduce(addCounts))
  let bytes = 0
  const fitting = fns.findIndex(({ appId, fnId, image }) => {
    const labels = appId.length + fnId.length + Buffer.byteLength(image)
    bytes += instanceStates.length * (containerSampleBytes + labels)
    return bytes > containersBytesMax
  })
  if (fitting === -1) return fns
  const rest = { appId: 'other', fnId: 'other', image: 'other' }
  return [...fns.slice(0, fitting), { ...fns.slice(fitting).reduce(addCounts), ...rest }]
}

function addCounts(one: FnInstances, other: FnInstances): FnInstances {
  const sum = { ...one }
  for (const state of instanceStates) sum[state] += other[state]
  return sum
}

function containerLabels(fn: FnInstances): Readonly<Record<string, string>> {
  return { app_id: fn.appId, fn_id: fn.fnId, image_name: fn.image }
}
