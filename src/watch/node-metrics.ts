/** Gauges and counters of the node's parts, read from their owners at scrape time. */

import { registerBundles, registerPeers, registerRaft } from './raft-metrics.ts'
import { type Row, registerRows, type Sample, type SeriesRegistry } from './series.ts'
import type {
  BalancerStats,
  FnInstances,
  ImageStats,
  InstanceCounts,
  LogStats,
  MetricSources,
  PoolStats,
  QueueStats,
  ScaleStats,
  SyslogStats,
} from './sources.ts'

const poolRows: readonly Row<PoolStats>[] = [
  ['fn_util_mem_used', 'gauge', 'Bytes reserved by instances', pool => pool.memoryUsedBytes],
  [
    'fn_util_mem_avail',
    'gauge',
    'Bytes left for instances',
    pool => Math.max(0, pool.memoryBytesMax - pool.memoryUsedBytes),
  ],
  ['fnd_queue_waiting', 'gauge', 'Calls that wait for a slot', pool => pool.waiting],
  ['fnd_pool_memory_bytes', 'gauge', 'Bytes that instances may use', pool => pool.memoryBytesMax],
  ['fnd_pool_spare_workers', 'gauge', 'Workers that wait for a bundle', pool => pool.spareWorkers],
  ['fnd_pool_starts_total', 'counter', 'Instances started', pool => pool.startsTotal],
  [
    'fnd_pool_start_failures_total',
    'counter',
    'Instances that failed to start',
    pool => pool.startFailuresTotal,
  ],
]

const logRows: readonly Row<LogStats>[] = [
  ['fnd_log_held_bytes', 'gauge', 'Memory that output of calls holds', logs => logs.heldBytes],
  ['fnd_log_lines_total', 'counter', 'Lines that functions wrote', logs => logs.linesTotal],
  [
    'fnd_log_discarded_bytes_total',
    'counter',
    'Output past the limit of its call',
    logs => logs.discardedBytesTotal,
  ],
  ['fnd_log_followers', 'gauge', 'Clients that follow logs', logs => logs.followers],
]

const syslogRows: readonly Row<SyslogStats>[] = [
  ['fnd_syslog_sent_total', 'counter', 'Messages sent to syslog', syslog => syslog.sentTotal],
  [
    'fnd_syslog_dropped_total',
    'counter',
    'Messages that no syslog receiver took in time',
    syslog => syslog.droppedTotal,
  ],
  [
    'fnd_syslog_failures_total',
    'counter',
    'Connections to syslog receivers that failed or broke',
    syslog => syslog.failuresTotal,
  ],
  [
    'fnd_syslog_held_bytes',
    'gauge',
    'Memory that messages wait in for their syslog receiver',
    syslog => syslog.heldBytes,
  ],
  ['fnd_syslog_connections', 'gauge', 'Connections to syslog receivers', s => s.connections],
]

const imageRows: readonly Row<ImageStats>[] = [
  ['fnd_images', 'gauge', 'Images that fnd pulled and keeps', images => images.images],
  ['fnd_images_bytes', 'gauge', 'Their size', images => images.bytes],
  [
    'fnd_images_removed_total',
    'counter',
    'Images removed for want of room',
    images => images.removed,
  ],
  ['fnd_image_pulls_total', 'counter', 'Pulls begun', images => images.pulls],
  ['fnd_image_pull_failures_total', 'counter', 'Pulls that failed', images => images.pullFailures],
]

const queueRows: readonly Row<QueueStats>[] = [
  ['fnd_async_waiting', 'gauge', 'Kept calls that are to run', of => of.waiting],
  ['fnd_async_failed', 'gauge', 'Kept calls that failed for good', of => of.failed],
  ['fnd_async_done', 'gauge', 'Kept calls that ended well or were cancelled', of => of.done],
  ['fnd_async_keys', 'gauge', 'Idempotency keys in use', of => of.idempotencyKeys],
  ['fnd_async_bytes', 'gauge', 'What all kept calls hold', of => of.bytes],
  ['fnd_async_file_bytes', 'gauge', 'Size of the file that they are in', of => of.fileBytes],
]

const balancerRows: readonly Row<BalancerStats>[] = [
  ['fnd_lb_served_total', 'counter', 'Calls that other nodes sent here', of => of.served],
  ['fnd_lb_refused_total', 'counter', 'Tries that came to nothing', of => of.refused],
  ['fnd_lb_moved_total', 'counter', 'Waiting calls that went elsewhere', of => of.moved],
  ['fnd_lb_way_seconds_total', 'counter', 'Time between nodes', of => of.wayMs / 1000],
]

const instanceStates = ['wait', 'start', 'idle', 'paused', 'busy'] as const

const noPeers = () => []

export function registerNodeMetrics(registry: SeriesRegistry, sources: MetricSources): void {
  const { pool, raft, peers, bundles, queue, logs, syslog, images, dataFreeBytes } = sources
  const { balancer, scale } = sources
  if (pool !== undefined) registerPool(registry, pool)
  if (raft !== undefined) {
    registerRaft(registry, raft)
    registerPeers(registry, peers ?? noPeers)
  }
  if (bundles !== undefined) registerBundles(registry, bundles)
  if (queue !== undefined) registerRows(registry, queueRows, queue)
  if (logs !== undefined) registerRows(registry, logRows, logs)
  if (syslog !== undefined) registerRows(registry, syslogRows, syslog)
  if (images !== undefined) registerRows(registry, imageRows, images)
  if (balancer !== undefined) registerBalancer(registry, balancer)
  if (scale !== undefined) registerScale(registry, scale)
  if (dataFreeBytes !== undefined) {
    registry.add({
      name: 'fnd_data_free_bytes',
      type: 'gauge',
      help: 'Free space where the data directory lies',
      samples: () => [{ value: dataFreeBytes() }],
    })
  }
}

function registerBalancer(registry: SeriesRegistry, source: () => BalancerStats): void {
  registry.add({
    name: 'fnd_lb_calls_total',
    type: 'counter',
    help: 'Calls that came here, by where they ran and why',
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
    type: 'gauge',
    help: 'Nodes that there should be',
    *samples(): Generator<Sample> {
      const stats = source()
      if (stats !== undefined) yield { value: stats.wanted }
    },
  })
  registry.add({
    name: 'fnd_scale_nodes_to_add',
    type: 'gauge',
    help: 'Nodes to add; below 0, so many may go',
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
    type: 'gauge',
    help: 'Instances by state',
    samples: () =>
      instanceStates.map(state => ({ value: source().instances[state], labels: { state } })),
  })
  registry.add({
    name: 'fn_container_evictions',
    type: 'counter',
    help: 'Instances that made room for others',
    samples: () => [{ value: source().evictionsTotal, labels: { container_state: 'idle' } }],
  })
  for (const state of instanceStates) {
    registerContainers(registry, state, source, counts => counts[state])
  }
}

/** Text of all series of single functions' instances. */
const containersBytesMax = 200_000
const containerSampleBytes = 70

/** The functions with their labels, as far as they fit; the rest together, called `other`. */
function containerRows(all: Iterable<FnInstances>): readonly FnInstances[] {
  // Versions of a function may share an image, and so their labels.
  const alike = Map.groupBy(all, ({ fnId, image }) => `${fnId} ${image}`)
  const fns = Array.from(alike.values(), same => same.reduce(added))
  let bytes = 0
  const fitting = fns.findIndex(({ appId, fnId, image }) => {
    const labels = appId.length + fnId.length + Buffer.byteLength(image)
    bytes += instanceStates.length * (containerSampleBytes + labels)
    return bytes > containersBytesMax
  })
  if (fitting === -1) return fns
  const rest = { appId: 'other', fnId: 'other', image: 'other' }
  return [...fns.slice(0, fitting), { ...fns.slice(fitting).reduce(added), ...rest }]
}

function added(one: FnInstances, other: FnInstances): FnInstances {
  const sum = { ...one }
  for (const state of instanceStates) sum[state] += other[state]
  return sum
}

function registerContainers(
  registry: SeriesRegistry,
  state: string,
  source: () => PoolStats,
  read: (counts: InstanceCounts) => number,
): void {
  registry.add({
    name: `fn_container_${state}_total`,
    type: 'gauge',
    help: `Instances in state ${state}`,
    *samples(): Generator<Sample> {
      for (const fn of containerRows(source().fns)) {
        yield { value: read(fn), labels: containerLabels(fn) }
      }
    },
  })
}

function containerLabels(fn: FnInstances): Readonly<Record<string, string>> {
  return { app_id: fn.appId, fn_id: fn.fnId, image_name: fn.image }
}
