/** Wires the history to the clock, the queue, the peers and the metrics. */

import { join } from 'node:path'
import type { Logger } from '../../base/log.ts'
import { systemClock } from '../../base/time/clock.ts'
import { withTimeout } from '../../base/time/wait.ts'
import type { PeerHandlerRegistry } from '../../cluster/link/handlers.ts'
import type { Config } from '../../config/config.ts'
import { DiskSpace, freeBytesFor } from '../../health/disk.ts'
import { readBacklogs } from '../../history/backlogs.ts'
import { ClusterHistory } from '../../history/cluster.ts'
import { FailingServices } from '../../history/failing-services.ts'
import { LocalHistory } from '../../history/local.ts'
import { Recorder } from '../../history/recorder.ts'
import { HistoryThread } from '../../history/thread-client.ts'
import type { Exceptions } from '../../logs/exceptions/exceptions.ts'
import type { Metrics } from '../../metrics/metrics.ts'
import type { ClusterNode } from '../cluster/cluster.ts'

export interface HistoryNodeDeps {
  readonly config: Config
  readonly log: Logger
  readonly cluster: ClusterNode
  readonly handlers: PeerHandlerRegistry
  readonly metrics: Metrics
}

export interface HistoryNode extends AsyncDisposable {
  readonly recorder: Recorder
  readonly queries: ClusterHistory
  /** A queued call has failed for good. Only the leader reports it. */
  onQueueFailure(fnId: string): void
}

/** Divides a minute, so that a tick falls on the start of each. */
const tickMs = 10_000
const lastWriteMs = 3000

export function openHistory(deps: HistoryNodeDeps, exceptions: Exceptions): HistoryNode {
  const { config, log, cluster, handlers, metrics } = deps
  const { routes, versions, queue, identity } = cluster.store
  const clock = systemClock
  const thread = new HistoryThread()
  const disk = new DiskSpace(config.dataDir, clock)
  const local = new LocalHistory({
    path: join(config.dataDir, 'history.db'),
    bytesMax: config.limits.historyBytesMax,
    clock,
    log,
    run: task => thread.run(task),
    hasRoom: () => disk.freeBytes() >= freeBytesFor.calls,
    hasFn: fnId => routes.fnById(fnId) !== undefined,
    existingIds: () => new Set([...routes.all()].flatMap(({ app, fn }) => [app.id, fn.id])),
  })
  const failing = new FailingServices(clock)
  cluster.problems.addForCluster(() => failing.warnings())
  routes.onChange(({ before, after }) => {
    if (before !== undefined) failing.forget(before.fn.id)
    if (after === undefined) local.onFnDeleted()
  })
  const tallyOf = (fnId: string) => {
    const route = routes.fnById(fnId)
    return route && local.tallyOf(fnId, route.app.id)
  }
  const recorder = new Recorder({
    history: local,
    exceptions,
    failing,
    clock,
    versionOf: route => versions.numberOf(route),
    onError(fnId) {
      const route = routes.fnById(fnId)
      if (route === undefined) return
      const { app, fn } = route
      metrics.fn({ appId: app.id, appName: app.name, fnId, fnName: fn.name }).failed()
    },
  })
  let isOpen = true
  const sampleQueue = async () => {
    const backlogs = await readBacklogs(queue, clock.nowMs(), () => isOpen)
    for (const [fnId, { depth }] of backlogs) {
      const tally = depth > 0 ? tallyOf(fnId) : undefined
      if (tally !== undefined) tally.queueDepth = Math.max(tally.queueDepth, depth)
    }
    return backlogs
  }
  const queries = new ClusterHistory({
    nodeId: identity.nodeId,
    peers: cluster.peers,
    local,
    runningAttempts: recorder.runningAttempts,
    sampleQueue,
    routeOf: fnId => routes.fnById(fnId),
    versionsInUse: route => versions.numbersInUse(route),
  })
  handlers.register({ calls: queries.handlers })
  metrics.add({
    name: 'fnd_history_failures_total',
    samples: () => [{ value: local.failures }],
  })
  const schedule = (): Timer =>
    setTimeout(
      () => {
        timer = schedule()
        Promise.all([local.tick(), sampleQueue()]).catch(err =>
          log.error({ err }, 'failed to update the history'),
        )
      },
      tickMs - (clock.nowMs() % tickMs),
    )
  let timer = schedule()
  return {
    recorder,
    queries,
    onQueueFailure(fnId) {
      const tally = tallyOf(fnId)
      if (tally !== undefined) tally.queueFailures += 1
    },
    async [Symbol.asyncDispose]() {
      isOpen = false
      clearTimeout(timer)
      const flushed = local.flush().catch(err => log.error({ err }, 'failed to save the history'))
      await withTimeout(systemClock, flushed, lastWriteMs)
      thread[Symbol.dispose]()
    },
  }
}
