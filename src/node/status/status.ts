/** Wires the warnings of `fnd status`, and the metric that counts them. */

import type { FullStatus } from '../../api/cluster/node.ts'
import { restoringWarnings } from '../../backup/one-app/warnings.ts'
import type { Logger } from '../../base/log.ts'
import { systemClock } from '../../base/time/clock.ts'
import { withTimeout } from '../../base/time/wait.ts'
import type { PeerHandlerRegistry } from '../../cluster/link/handlers.ts'
import type { ClusterStatus } from '../../cluster/members/control.ts'
import {
  problemHandlers,
  routineAgeMs,
  withProblems,
  withWarnings,
} from '../../cluster/problems.ts'
import type { Config } from '../../config/config.ts'
import type { Check } from '../../health/checks.ts'
import { DiskSpace } from '../../health/disk.ts'
import type { Metrics } from '../../metrics/metrics.ts'
import type { Warning } from '../../model/warnings/health.ts'
import { watchHost } from '../../status/host-problems.ts'
import { ServiceMetrics } from '../../uptime/metrics.ts'
import type { ServiceStates } from '../../uptime/services.ts'
import { serviceWarnings } from '../../uptime/warnings.ts'
import type { ClusterNode } from '../cluster/cluster.ts'
import { openDiskFailover } from '../cluster/disk-failover.ts'
import type { ExecNode } from '../exec.ts'

export interface NodeStatusDeps {
  readonly config: Config
  readonly log: Logger
  readonly cluster: ClusterNode
  readonly handlers: PeerHandlerRegistry
  readonly exec: ExecNode
  /** Every node derives these warnings from the replicated state, so peers are not queried. */
  readonly queue: { warnings(): Promise<readonly Warning[]> }
  readonly services: ServiceStates
  readonly metrics: Metrics
}

export interface NodeStatus extends Disposable {
  readonly disk: DiskSpace
  /** The cluster with the problems of all nodes. `isFresh` runs their checks first. */
  readonly cluster: (isFresh: boolean) => Promise<FullStatus>
  readonly checkHost: () => Promise<Check[]>
}

const surveyWaitMs = 500

export function openStatus(deps: NodeStatusDeps): NodeStatus {
  const { config, log, cluster, handlers, exec, queue, metrics } = deps
  const { problems, peers, members, store } = cluster
  const ownView = async (): Promise<ClusterStatus> => {
    const status = await members.status()
    return { ...status, warnings: [...status.warnings, ...(await queue.warnings())] }
  }
  handlers.register({ calls: problemHandlers(problems) })
  problems.addForCluster(() =>
    store.member.lead === cluster.nodeId ? restoringWarnings(store.state) : [],
  )
  const { monitor } = cluster.files
  problems.addForCluster(() => monitor.warnings(members.obstacle))
  // This source only refreshes the warnings above. An unresponsive peer must not delay the status.
  problems.addSlow(() => withTimeout(systemClock, monitor.check(), surveyWaitMs).then(() => []))
  metrics.add({
    name: 'fnd_files_under_replicated',
    samples: () => [{ value: monitor.underReplicated }],
  })
  const serviceMetrics = new ServiceMetrics(deps.services)
  metrics.add(serviceMetrics.series)
  metrics.add(serviceMetrics.finishedSeries)
  metrics.add({
    name: 'fnd_warnings',
    samples: async () => {
      void problems.refresh(routineAgeMs)
      const ofServices = serviceWarnings(await serviceMetrics.states())
      const all = [...ofServices, ...(await ownView()).warnings, ...problems.list()]
      const byCode = Map.groupBy(all, ({ code }) => code)
      return Array.from(byCode, ([code, { length }]) => ({ labels: { code }, value: length }))
    },
  })
  metrics.add({
    name: 'fnd_backup_timestamp_seconds',
    samples: () => [{ value: store.state.lastBackupMs() / 1000 }],
  })
  for (const series of [...cluster.damage.series(), cluster.rows.series]) metrics.add(series)
  const disk = new DiskSpace(config.dataDir, systemClock)
  const failover = openDiskFailover(cluster, handlers, { disk, log })
  return {
    disk,
    async cluster(isFresh) {
      const [status, services] = await Promise.all([
        withProblems({ problems, peers, nodes: store.state.nodes }, await ownView(), isFresh),
        deps.services.list(),
      ])
      const warnings = [...serviceWarnings(services), ...status.warnings]
      return { ...withWarnings(status, warnings), services }
    },
    checkHost: watchHost({ config, log, cluster, handlers, exec, disk }),
    [Symbol.dispose]: () => failover[Symbol.dispose](),
  }
}
