/** The last phases of a start: the API, the ports for clients, and the first work. */

import { takeBackAfterCrash } from '../../api/deploy/after-crash.ts'
import { WantedFilesControl } from '../../api/deploy/wanted-files.ts'
import { AdminPorts } from '../../api/listeners/ports.ts'
import { contain, every } from '../../base/faults.ts'
import { isEveryAddress } from '../../base/parse/address.ts'
import { systemClock } from '../../base/time/clock.ts'
import { commit, version } from '../../base/version.ts'
import { announceServer } from '../../config/client/local-servers.ts'
import type { Config } from '../../config/config.ts'
import { Callers } from '../../gateway/forwarded.ts'
import { clientAddress } from '../../http/server/request.ts'
import type { Handler } from '../../http/server/response.ts'
import type { Listener } from '../../http/server/server.ts'
import { openOffsite } from '../../offsite/open.ts'
import { openUsage } from '../../status/usage.ts'
import { openWebhook } from '../../webhook/open.ts'
import { makeHandlers } from '../api.ts'
import { refusingBelowFloor } from '../below-floor.ts'
import type { Handlers } from '../dispatch.ts'
import { writeUnlessFull } from '../full-disk.ts'
import { type Listen, openListener } from '../listener.ts'
import { ownUrlsOf } from '../own-url.ts'
import { openRateLimits } from '../rate-limits.ts'
import type { Reporting } from './reporting.ts'

export interface Api extends Reporting {
  readonly adminPorts: AdminPorts
  readonly served: Handlers
}

/** Short enough that deleting functions relieves a full disk. */
const collectEveryMs = 60_000
/** Any visitor can cause that warning, so it must not fill the log. */
const proxyWarningEveryMs = 3_600_000

export function openApi(opening: AsyncDisposableStack, node: Reporting): Api {
  const { config, log, cluster, peerCalls, metrics, addresses, monitoring, tls } = node
  const { exec, lifecycle, hold, scale, status } = node
  const callers = callersOf(config, log)
  const { recorder } = monitoring.history
  const rateLimits = opening.use(openRateLimits({ cluster, peerCalls, callers, recorder, metrics }))
  const adminPorts = new AdminPorts(config, log, addresses)
  const served = makeHandlers({
    ...node,
    adminPorts,
    callers,
    rateLimits,
    usage: openUsage({ cluster, pool: exec.runner.pool, disk: status.disk, scale }),
    loadOffsite: opening.use(openOffsite({ cluster, hold, log, metrics, lifecycle })).load,
    webhook: opening.use(openWebhook({ config, log, cluster, status, lifecycle })),
    certificates: tls?.certificates,
  })
  opening.use(finishInterruptedDeploys(node))
  return { ...node, adminPorts, served }
}

function finishInterruptedDeploys(node: Reporting): Disposable {
  const { cluster, exec, processes, log, catchUp } = node
  const wantedFiles = new WantedFilesControl(cluster, exec.volumes)
  const deps = { state: cluster.state, deployLocks: processes.deployLocks, wantedFiles, log }
  const closed = new AbortController()
  const run = () =>
    contain({ operation: 'taking back mounted files' }, () =>
      takeBackAfterCrash(deps, closed.signal),
    )
  // `NodeLifecycle` reports a failure to catch up.
  catchUp.current.then(
    () => closed.signal.aborted || run(),
    () => undefined,
  )
  return { [Symbol.dispose]: () => closed.abort() }
}

export function listenForClients(node: Api, listen: Listen | undefined): Promise<Listener> {
  const { config, log, tls, addresses, accessLog, virtualIp } = node
  const { balancing, lifecycle, adminPorts, served } = node
  const guard = (handler: Handler) => refusingBelowFloor(node.cluster.gate, handler)
  return openListener({
    config,
    log,
    tls,
    handlers: {
      ...served,
      main: virtualIp.around(balancing.webSockets.around(guard(served.main))),
      admin: guard(served.admin),
      console: guard(served.console),
    },
    adminPorts,
    addresses,
    accessLog,
    listen,
    isShedding: virtualIp.isHandingOver,
    responses: lifecycle.responses,
  })
}

/** Publishes the node's address, and lets it start instances and take calls from its peers. */
export function beginWork(opening: AsyncDisposableStack, node: Api, server: Listener): void {
  const { config, log, cluster, handlers, metrics, virtualIp, adminPorts, readyChecks } = node
  const { exec, volumes, listening, lifecycle, rollouts, survivors, collector } = node
  lifecycle.addListener(server)
  virtualIp.start({ cluster, metrics, log, readyChecks })

  const { url } = server
  cluster.announce(server.port)
  const { adminUrl } = adminPorts
  const record = { url, adminUrl, dataDir: config.dataDir, pid: process.pid }
  // With FND_DATA, a command finds the record in the data directory, whatever its user's home is.
  for (const dir of new Set([config.stateDir, config.dataDir])) {
    const forget = writeUnlessFull(log, "the server's address", () => announceServer(dir, record))
    if (forget !== undefined) opening.defer(forget)
  }
  const { floorWarning } = cluster.gate
  if (floorWarning && cluster.wasMember) log.warn(`${floorWarning.message}; ${floorWarning.hint}`)
  cluster.gate.whenAtFloor(() => {
    if (lifecycle.isStopping) return
    listening.resolve(ownUrlsOf(config, url))
    exec.loadFunctions()
    rollouts.start()
    survivors.start()
  })
  void volumes.whenLoaded().then(() => {
    handlers.isStarting = false
  })
  opening.use(every(systemClock, 'removing unused bundles', collectEveryMs, () => collector.run()))
}

export function logStart({ config, log, cluster, exec, adminPorts }: Api, url: string): void {
  const { store } = cluster
  const { adminUrl } = adminPorts
  log.info(
    {
      version,
      commit,
      url,
      admin: adminUrl,
      data: config.dataDir,
      isolation: exec.driver.isolation().level,
      node: store.identity.nodeId,
      cluster: store.identity.clusterId,
      peers: cluster.address,
    },
    `fnd listens on ${whereText(url, config.host)}` +
      (adminUrl
        ? `, and for admin requests on ${whereText(adminUrl, config.admin.listen?.host)}`
        : ''),
  )
  for (const warning of config.warnings) log.warn(warning)
  if (config.isAuthOff) {
    log.warn('authentication is off: any local process, functions included, can use the admin API')
  }
}

function whereText(localUrl: string, host = ''): string {
  return isEveryAddress(host) ? `${localUrl} and all other addresses of this machine` : localUrl
}

function callersOf({ proxies, publicUrl, tls }: Config, log: Reporting['log']): Callers {
  let warnedMs = Number.NEGATIVE_INFINITY
  const onUndeclaredProxy = (peer: string): void => {
    if (performance.now() - warnedMs < proxyWarningEveryMs) return
    warnedMs = performance.now()
    log.warn(
      { peer },
      "a request has a proxy's headers, but apps get its peer's address as the visitor's; " +
        'if that peer is your proxy, add it to FND_TRUSTED_PROXIES',
    )
  }
  const rules = { isProxy: proxies.isTrusted, proxyHeaders: proxies.headers, publicUrl }
  return new Callers({ ...rules, isTls: tls !== undefined, onUndeclaredProxy }, clientAddress)
}
