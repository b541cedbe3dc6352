/** The metrics of the Redis service, and the warning that an app is running out of space. */

import type { Metrics } from '../metrics/metrics.ts'
import type { Sample } from '../metrics/series.ts'
import type { MetricName } from '../metrics/table.ts'
import type { App } from '../model/objects.ts'
import type { Warning } from '../model/warnings/health.ts'
import type { RedisServer } from './server/server.ts'

const fullShare = 0.9

export function fullnessWarnings(server: RedisServer, apps: readonly App[]): Warning[] {
  return apps
    .filter(({ id }) => server.usedBytes(id) >= server.config.appBytes * fullShare)
    .map(({ name }) => ({
      subject: name,
      code: 'redis-full',
      message: `app ${name} uses over ${fullShare * 100}% of its Redis space; writes fail when it is full`,
      hint: 'delete keys or let them expire, or raise FND_REDIS_MAX_BYTES on all nodes',
    }))
}

export function registerRedisMetrics(
  metrics: Metrics,
  server: RedisServer,
  apps: () => readonly App[],
): void {
  const add = (name: MetricName, samples: () => Sample[]) => {
    metrics.add({ name, samples })
  }
  const byApp = (read: (appId: string) => number) => () =>
    apps().map(({ id, name }) => ({ labels: { app: name }, value: read(id) }))
  add(
    'fnd_redis_bytes',
    byApp(id => server.usedBytes(id)),
  )
  add('fnd_redis_max_bytes', () => [{ value: server.config.appBytes }])
  add(
    'fnd_redis_connections',
    byApp(id => server.localClients(id).size),
  )
  add(
    'fnd_redis_backlog_bytes',
    byApp(id => [...server.localClients(id)].reduce((sum, one) => sum + one.backlogBytes, 0)),
  )
  add(
    'fnd_redis_buffer_bytes',
    byApp(id => server.buffers.of(id).bytes),
  )
  add('fnd_redis_dropped_total', () => [{ value: server.pubsub.droppedMessages }])
  add('fnd_redis_commands_total', () => [{ value: server.commands }])
  add('fnd_redis_published_total', () => [{ value: server.pubsub.publishedMessages }])
  add('fnd_redis_limit_hits_total', () =>
    Array.from(server.limitHits, ([limit, value]) => ({ labels: { limit }, value })),
  )
}
