/** Wires the request rate limits to the peers, the history and the metrics. */
import { FndError } from '../base/errors.ts'
import type { Callers } from '../gateway/forwarded.ts'
import { RateLimits } from '../gateway/rate-limits.ts'
import type { Recorder } from '../history/recorder.ts'
import { isRateReport } from '../lb/rate-limiter.ts'
import type { Metrics } from '../metrics/metrics.ts'
import { type PeerCalls, reportTimeoutMs } from './balancer.ts'
import type { ClusterNode } from './cluster/cluster.ts'

const method = 'rate.counts'

export function openRateLimits(deps: {
  readonly cluster: ClusterNode
  readonly peerCalls: PeerCalls
  readonly callers: Callers
  readonly recorder: Recorder
  readonly metrics: Metrics
}): RateLimits {
  const { cluster, peerCalls, callers, recorder, metrics } = deps
  const { store, peers } = cluster
  const send = async (to: number, body: Uint8Array) => {
    try {
      await peers.call(to, method, null, { body, timeoutMs: reportTimeoutMs })
    } catch (error) {
      if (!(error instanceof FndError)) throw error
    }
  }
  const limits = new RateLimits({
    callers,
    fnOf: fnId => store.routes.fnById(fnId)?.fn,
    nowMs: () => performance.now(),
    hasPeers: () => peerCalls.ready.size > 0,
    report(counts) {
      const body = Buffer.from(JSON.stringify(counts))
      for (const to of peerCalls.ready) void send(to, body)
    },
    onRefused({ app, fn }, calls) {
      recorder.rateLimited(fn, calls)
      const labels = { appId: app.id, appName: app.name, fnId: fn.id, fnName: fn.name }
      metrics.fn(labels).rateLimited(calls)
    },
  })
  store.routes.onChange(change => limits.routeChanged(change))
  peerCalls.handlers.register({
    calls: {
      [method]: async (_, body) => {
        const counts: unknown = JSON.parse(Buffer.from(body).toString())
        if (!isRateReport(counts)) throw new FndError('invalid-field', { field: method })
        limits.receive(counts)
        return { head: null }
      },
    },
  })
  return limits
}
