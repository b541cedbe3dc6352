/**
 * The composition root: builds the parts of a node in the phases of `start/`.
 *
 * Each phase takes the result of the one before and adds its own parts, so the compiler checks
 * their order. A part that needs one of a later phase gets a function, and must not call it while
 * it is built. All parts are put on one stack, which is closed in reverse order when the node stops
 * or fails to start. Before a planned stop closes it, `NodeLifecycle` lets running work finish.
 */

import type { Logger } from '../base/log.ts'
import type { Config } from '../config/config.ts'
import { extraStopMsOf } from '../exec/instances/stops.ts'
import type { DescriptorStore } from '../exec/service/crash-files.ts'
import type { ReadyCheck } from '../model/warnings/health.ts'
import { usePrivateUmask } from '../store/disk/modes.ts'
import type { Store } from '../store/replica.ts'
import type { StopOptions } from './lifecycle.ts'
import type { Listen } from './listener.ts'
import { openDrivers, openPlacement, type Placement } from './start/execution.ts'
import { openFoundation } from './start/foundation.ts'
import { openReporting } from './start/reporting.ts'
import { type Api, beginWork, listenForClients, logStart, openApi } from './start/serving.ts'
import { openDispatchers, openWorkloads, type Workloads } from './start/workloads.ts'

export interface FndNode extends AsyncDisposable {
  /** The node's URL for clients on this machine. */
  readonly url: string
  /** Finishes running work, then stops everything. Idempotent. */
  stop(options?: StopOptions): Promise<void>
  /** Settles when the node has stopped, by `stop` or on its own. */
  readonly closed: Promise<void>
  /** The checks behind `/readyz`. */
  readyChecks(): readonly ReadyCheck[]
  /** Whether the cluster has no other member. */
  isOnlyNode(): boolean
  /** How long its services with state may take to stop, beyond the drain timeout. */
  extraStopMs(): number
  reloadCertificates(): Promise<void>
}

export async function startNode(
  config: Config,
  log: Logger,
  listen?: Listen,
  beforeAnnouncing?: () => void,
  descriptors?: DescriptorStore,
): Promise<FndNode> {
  usePrivateUmask()
  await using opening = new AsyncDisposableStack()
  const foundation = await openFoundation(opening, config, log)
  const drivers = await openDrivers(opening, foundation, () => placement, descriptors)
  // A start that fails must not stop the containers that the next attempt can adopt.
  using ifFailed = new DisposableStack()
  ifFailed.defer(() => drivers.exec.docker.driver.leaveRunning())

  // These phases await nothing, so no event finds a later part missing.
  const placement: Placement = openPlacement(opening, drivers, () => node)
  const dispatchers = openDispatchers(opening, placement, () => workloads)
  const workloads: Workloads = openWorkloads(opening, dispatchers)
  const reporting = openReporting(opening, workloads)
  const node: Api = openApi(opening, reporting)

  await node.cluster.waitForOwnElection()
  const server = await listenForClients(node, listen)
  beginWork(opening, node, server)
  beforeAnnouncing?.()
  logStart(node, server.url)
  const isOnlyNode = trackOnlyNode(node.cluster.store)

  ifFailed.move()
  const { stop, closed } = node.lifecycle.run(opening.move())
  return {
    url: server.url,
    stop,
    closed,
    readyChecks: node.readyChecks,
    isOnlyNode,
    extraStopMs: () => extraStopMsOf(node.exec.runner.pool.runningSpecs()),
    reloadCertificates: async () => node.tls?.reload(),
    [Symbol.asyncDispose]: stop,
  }
}

/** systemd's watchdog still asks while the node stops, after the store has closed. */
function trackOnlyNode(store: Store): () => boolean {
  const countsOnlyItself = () => store.state.nodes().every(({ id }) => id === store.identity.nodeId)
  let isOnlyNode = countsOnlyItself()
  store.onNodes(() => {
    isOnlyNode = countsOnlyItself()
  })
  return () => isOnlyNode
}
