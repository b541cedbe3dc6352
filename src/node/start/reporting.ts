/** The phase of a start that connects all parts to `fnd status`, `/metrics` and `/readyz`. */

import type { NodeReports } from '../../api/cluster/node.ts'
import type { ReadyCheck } from '../../model/warnings/health.ts'
import {
  diskCheck,
  dockerCheck,
  membershipCheck,
  upgradeChecks,
} from '../../status/ready-checks.ts'
import { makeReports, metricSources } from '../status/reports.ts'
import { type NodeStatus, openStatus } from '../status/status.ts'
import type { Workloads } from './workloads.ts'

export interface Reporting extends Workloads {
  readonly status: NodeStatus
  readonly reports: NodeReports
  readonly readyChecks: () => readonly ReadyCheck[]
}

export function openReporting(opening: AsyncDisposableStack, node: Workloads): Reporting {
  const { config, log, cluster, handlers, metrics, virtualIp, redis, addresses } = node
  const { exec, balancing, networks, lifecycle } = node
  const { rollouts, queue, scale, queries, processes, services } = node
  const { store } = cluster
  const status = opening.use(
    openStatus({ config, log, cluster, handlers, exec, queue, services, metrics }),
  )
  const reports = makeReports({
    config,
    store,
    exec,
    status,
    virtualIp,
    queries,
    redis,
    processes,
    addresses,
    firewall: networks.firewall,
    direct: networks.direct,
  })
  metrics.watch(metricSources({ cluster, exec, disk: status.disk, scale, balancing }))
  lifecycle.addReadyCheck(() => cluster.wipe.readyChecks())
  lifecycle.addReadyCheck(() => cluster.safeMode.readyChecks())
  lifecycle.addReadyCheck(() => upgradeChecks(cluster.gate))
  lifecycle.addReadyCheck(() => membershipCheck(store))
  lifecycle.addReadyCheck(() => diskCheck(status.disk))
  lifecycle.addReadyCheck(() => dockerCheck(exec))
  lifecycle.addReadyCheck(() => rollouts.readyCheck())
  const readyChecks = () => lifecycle.readyChecks()
  return { ...node, status, reports, readyChecks }
}
