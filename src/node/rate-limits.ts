import { ignoreOperational } from '../base/errors.ts'
import type { PeerCalls } from '../cluster/link/handlers.ts'
import { rateCountsMethod } from '../cluster/load-methods.ts'
import type { Callers } from '../gateway/forwarded.ts'
import { RateLimits } from '../gateway/rate-limits.ts'
import type { Recorder } from '../history/recorder.ts'
import type { Metrics } from '../metrics/metrics.ts'
import type { ClusterNode } from './cluster/cluster.ts'

export function openRateLimits(deps: {
  readonly cluster: ClusterNode
  readonly peerCalls: PeerCalls
  readonly callers: Callers
  readonly recorder: Recorder
  readonly metrics: Metrics
}): RateLimits {
  const { cluster, peerCalls, callers, recorder, metrics } = deps
  const { store, peers } = cluster
  const limits = new RateLimits({
    callers,
    fnOf: fnId => store.routes.fnById(fnId)?.fn,
    nowMs: () => performance.now(),
    hasPeers: () => peerCalls.ready.size > 0,
    report(counts) {
      for (const to of peerCalls.ready) {
        void rateCountsMethod.call(peers, to, counts).catch(ignoreOperational)
      }
    },
    onRefused({ app, fn }, calls) {
      recorder.rateLimited(fn, calls)
      const labels = { appId: app.id, appName: app.name, fnId: fn.id, fnName: fn.name }
      metrics.fn(labels).rateLimited(calls)
    },
  })
  store.routes.onChange(change => limits.routeChanged(change))
  peerCalls.handlers.register({ calls: rateCountsMethod.serve(counts => limits.receive(counts)) })
  return limits
}
