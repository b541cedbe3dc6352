/** The first phase of a start: the cluster, and the parts that must outlive every call. */

import type { AccessLog } from '../../access-log/access-log.ts'
import { openAccessLog } from '../../access-log/open.ts'
import { onFatalFault, onFault } from '../../base/faults.ts'
import type { IdSource } from '../../base/ids/ids.ts'
import { newIdSource } from '../../base/ids/random-ids.ts'
import type { Logger } from '../../base/log.ts'
import { systemClock } from '../../base/time/clock.ts'
import { commit, version } from '../../base/version.ts'
import { PeerCalls, type PeerHandlerRegistry } from '../../cluster/link/handlers.ts'
import type { Config } from '../../config/config.ts'
import { Slices } from '../../exec/process/slices.ts'
import { OpenAddresses } from '../../health/addresses.ts'
import { CrashReport } from '../../health/crash-report.ts'
import { FaultLog } from '../../health/fault-log.ts'
import { Metrics } from '../../metrics/metrics.ts'
import { type ClusterNode, openCluster } from '../cluster/cluster.ts'
import { VirtualIp } from '../cluster/virtual-ip.ts'
import { exitAfterFatalError } from '../fatal.ts'
import { type Monitoring, openMonitoring } from '../monitoring/monitoring.ts'
import { RedisNode } from '../redis.ts'
import type { NodeTls } from '../tls.ts'

export interface Foundation {
  readonly config: Config
  readonly log: Logger
  readonly metrics: Metrics
  readonly peerCalls: PeerCalls
  readonly handlers: PeerHandlerRegistry
  readonly virtualIp: VirtualIp
  readonly cluster: ClusterNode
  readonly ids: IdSource
  readonly addresses: OpenAddresses
  readonly tls: NodeTls | undefined
  readonly accessLog: AccessLog | undefined
  readonly redis: RedisNode
  readonly monitoring: Monitoring
}

export async function openFoundation(
  opening: AsyncDisposableStack,
  config: Config,
  log: Logger,
): Promise<Foundation> {
  const metrics = new Metrics({ clock: systemClock, version, commit })
  const faults = new FaultLog(log, systemClock)
  opening.use(onFault((cause, unit) => faults.record(cause, unit)))
  let crashReport: CrashReport | undefined
  const onFatal = (cause: unknown) => {
    crashReport?.recordFatal(cause)
    return exitAfterFatalError(log, cause)
  }
  opening.use(onFatalFault(onFatal))
  metrics.add(faults.series)
  const peerCalls = new PeerCalls()
  const { handlers } = peerCalls
  handlers.isStarting = true
  const slices = opening.use(new Slices())
  const virtualIp = opening.use(await VirtualIp.open(config, handlers))
  const cluster = opening.use(
    await openCluster({
      config,
      log,
      recorder: metrics.raft,
      slices,
      handlers,
      onFatal,
      onTakesCalls: (nodeId, isReady) => peerCalls.takesCalls(nodeId, isReady),
    }),
  )
  crashReport = opening.use(new CrashReport(config.dataDir, log))
  cluster.problems.add(() => [...faults.warnings(), ...crashReport.warnings()])
  const ids = newIdSource()
  const addresses = new OpenAddresses(log)
  addresses.set('peers', { host: config.cluster.peerListen.host, port: cluster.peers.port })

  const tls =
    config.tls &&
    (await (await import('../tls.ts')).openTls({ config, tls: config.tls, cluster, metrics, log }))
  const accessLog = opening.use(await openAccessLog(config, metrics, log))
  // Opened before the instances, which use it until they have exited.
  const redis = opening.use(
    new RedisNode({ config, log, cluster, peerCalls, metrics, addresses, tls: tls?.terminator }),
  )
  // Closed after the last call has ended, so that it is saved and exported.
  const monitoring = opening.use(await openMonitoring({ config, log, cluster, handlers, metrics }))
  return {
    config,
    log,
    metrics,
    peerCalls,
    handlers,
    virtualIp,
    cluster,
    ids,
    addresses,
    tls,
    accessLog,
    redis,
    monitoring,
  }
}
