/** A node's status reports: for `/fnd/v1/*`, `fnd doctor` and the metrics. */

import type { NodeReports } from '../../api/cluster/node.ts'
import { serviceOf } from '../../api/objects/deployed-hosts.ts'
import { mebibyte } from '../../base/parse/size.ts'
import { commit, version } from '../../base/version.ts'
import type { PeerStatus } from '../../cluster/link/peers.ts'
import type { Config } from '../../config/config.ts'
import type { FnSpec, Isolation } from '../../exec/driver.ts'
import type { OpenAddresses } from '../../health/addresses.ts'
import type { DiskSpace } from '../../health/disk.ts'
import type { MetricSources, RaftPeerStats, RaftStats } from '../../metrics/sources.ts'
import { describeStoredPublished } from '../../model/network/published-ports.ts'
import { describeAddresses } from '../../model/network/tunnel-ports.ts'
import { holdsState } from '../../model/services/stateful.ts'
import type { DirectPaths } from '../../network/direct/direct-paths.ts'
import type { Firewall } from '../../network/firewall.ts'
import type { Processes } from '../../processes/open.ts'
import {
  directPathChecks,
  doctorChecks,
  firewallCheck,
  loopbackChecks,
  openAppChecks,
} from '../../status/doctor.ts'
import type { Scale } from '../../status/scale.ts'
import type { Store } from '../../store/replica.ts'
import type { FnRuntime } from '../../wire/functions.ts'
import type { WireStatus } from '../../wire/operations/status.ts'
import type { BalancerNode } from '../balancer.ts'
import type { ClusterNode } from '../cluster/cluster.ts'
import type { ClusterQueries } from '../cluster/queries.ts'
import type { VirtualIp } from '../cluster/virtual-ip.ts'
import type { ExecNode } from '../exec.ts'
import type { RedisNode } from '../redis.ts'
import type { NodeStatus } from './status.ts'

export interface ReportDeps {
  readonly config: Config
  readonly store: Store
  readonly exec: ExecNode
  readonly status: NodeStatus
  readonly virtualIp: VirtualIp
  readonly queries: ClusterQueries
  readonly processes: Processes
  readonly redis: RedisNode
  readonly addresses: OpenAddresses
  readonly firewall: Firewall
  readonly direct: Pick<DirectPaths, 'report'>
}

export function makeReports(deps: ReportDeps): NodeReports {
  const { config, exec, status } = deps
  return {
    describeFn: fnId => describeFn(deps, fnId),
    status: () => describeNode(deps),
    cluster: status.cluster,
    async doctor() {
      const groups = await Promise.all([
        status.checkHost(),
        doctorChecks(config, exec, deps.addresses),
      ])
      const network = [
        firewallCheck(deps.firewall.gaps()),
        ...openAppChecks(deps.store.state.apps({}, { after: '', limit: 2 ** 31 - 1 })),
        ...loopbackChecks(deps.firewall.loopback.gap()),
        ...directPathChecks(deps.direct.report()),
      ]
      return { checks: [...groups.flat(), ...network] }
    },
  }
}

function isolationOf({ driver, docker }: ExecNode, spec: FnSpec): Isolation {
  return driver.takes(spec.image) ? driver.isolation(spec) : docker.driver.isolation(spec)
}

async function describeFn(deps: ReportDeps, fnId: string): ReturnType<NodeReports['describeFn']> {
  const { store, exec, queries } = deps
  const { docker, invocations } = exec
  const { total, lastExit, nodes, missing } = await queries.allInstances(fnId)
  const route = store.routes.fnById(fnId)
  if (route === undefined) return { report: undefined, nodes, missing }
  const spec = invocations.specOf(route)
  const image = await docker.images.describe(spec)
  const report: FnRuntime = {
    concurrency: spec.concurrency,
    min_instances: spec.instancesMin,
    max_instances: spec.instancesMax,
    network: spec.network,
    format: spec.format,
    ...(image === undefined ? {} : { image_status: image }),
    isolation: isolationOf(exec, spec),
    ...total,
    rollout: route.rollout && {
      state: route.rollout.failure ? 'failed' : 'running',
      reason: route.rollout.failure?.reason,
    },
    is_service: serviceOf(store, route.fn) !== undefined,
    is_static: spec.staticSite !== undefined,
    tcp: spec.isService ? describeAddresses(route.fn) : undefined,
    published: describeStoredPublished(route.fn),
    holds_state: holdsState(route.fn),
    last_exit: lastExit && {
      reason: lastExit.reason,
      at: new Date(Date.now() - lastExit.ageMs).toISOString(),
    },
    process_types: await deps.processes.describe(fnId),
  }
  return { report, nodes, missing }
}

function describeNode({
  config,
  store,
  exec,
  virtualIp,
  redis,
}: ReportDeps): Omit<WireStatus, 'cluster'> {
  const { runner, driver } = exec
  const { memoryMbUsed, memoryMbAvailable, waiting, starting, fns } = runner.pool.stats()
  const raft = store.status()
  const backupMs = store.state.lastBackupMs()
  const offsiteMs = store.state.offsite()?.report.savedMs ?? 0
  return {
    version,
    commit,
    data: config.dataDir,
    bundle_bytes_max: config.limits.bundleBytesMax,
    role: raft.role,
    node_id: raft.nodeId,
    cluster_id: raft.clusterId,
    term: raft.term,
    applied_index: raft.appliedIndex,
    last_index: raft.lastIndex,
    state_hash: raft.stateHash,
    virtual_ip: virtualIp.report(),
    redis: redis.status(),
    last_backup_at: backupMs === 0 ? null : new Date(backupMs).toISOString(),
    last_offsite_at: offsiteMs === 0 ? null : new Date(offsiteMs).toISOString(),
    isolation: driver.isolation().level,
    memory_mb_used: memoryMbUsed,
    memory_mb_available: memoryMbAvailable,
    calls_waiting: waiting,
    calls_running: fns.reduce((sum, fn) => sum + fn.running, 0),
    instances_starting: starting,
    instances: fns.reduce((sum, fn) => sum + fn.idle + fn.busy + fn.paused + fn.doomed, 0),
  }
}

export function metricSources(deps: {
  readonly cluster: ClusterNode
  readonly exec: ExecNode
  readonly disk: DiskSpace
  readonly scale: Scale
  readonly balancing: BalancerNode
}): MetricSources {
  const { cluster, exec, disk, scale, balancing } = deps
  const { store, peers, replicator } = cluster
  const { runner, driver, docker, invocations, output, syslog, instanceWatch } = exec
  return {
    pool: () => {
      const stats = runner.pool.stats()
      const countsOf = new Map(stats.fns.map(one => [one.key, one]))
      const fns = runner.pool.knownSpecs().map(spec => {
        const counts = countsOf.get(spec.key)
        return {
          appId: spec.appId,
          fnId: spec.fnId,
          image: spec.image,
          wait: 0,
          start: counts?.starting ?? 0,
          idle: counts?.idle ?? 0,
          paused: counts?.paused ?? 0,
          busy: (counts?.busy ?? 0) + (counts?.doomed ?? 0),
        }
      })
      const sum = (pick: (fn: (typeof fns)[number]) => number): number =>
        fns.reduce((total, fn) => total + pick(fn), 0)
      return {
        memoryUsedBytes: stats.memoryMbUsed * mebibyte,
        memoryBytesMax: (stats.memoryMbUsed + stats.memoryMbAvailable) * mebibyte,
        waiting: stats.waiting,
        spareRuntimes: driver.spares().count,
        startsTotal: instanceWatch.startsTotal,
        startFailuresTotal: instanceWatch.startFailuresTotal,
        evictionsTotal: instanceWatch.evictionsTotal,
        instances: {
          wait: 0,
          start: sum(fn => fn.start),
          idle: sum(fn => fn.idle),
          paused: sum(fn => fn.paused),
          busy: sum(fn => fn.busy),
        },
        fns: fns.filter(fn => fn.start + fn.idle + fn.paused + fn.busy > 0),
      }
    },
    raft: () => raftStats(store),
    peers: () => peerStats(store, peers.states()),
    bundles: () => ({ ...replicator.stats, callsHeld: invocations.held }),
    queue: () => ({ ...store.queue.totals, fileBytes: store.queue.fileBytes }),
    logs: () => output.stats,
    syslog: () => syslog.stats,
    images: () => docker.images.stats,
    dataFreeBytes: () => disk.freeBytes(),
    scale: scale.stats,
    balancer: () => balancing.balancer.stats,
  }
}

function raftStats(store: Store): RaftStats {
  const { firstIndex, appliedIndex } = store.status()
  const { id, role, term, lead, commit, lastIndex, confState } = store.member.status()
  return {
    term,
    commitIndex: commit,
    appliedIndex,
    lastIndex,
    logEntries: lastIndex - firstIndex + 1,
    isLeader: role === 'leader',
    hasLeader: lead !== 0,
    isVoter: confState.voters.includes(id) || confState.votersOutgoing.includes(id),
  }
}

function peerStats(store: Store, peers: readonly PeerStatus[]): RaftPeerStats[] {
  const { progress, lastIndex } = store.member.status()
  return peers.map(({ id, isConnected, dropped }) => {
    const match = progress.get(id)?.match
    const matchLag = match === undefined ? undefined : Math.max(0, lastIndex - match)
    return { id, isConnected, droppedTotal: dropped, matchLag }
  })
}
