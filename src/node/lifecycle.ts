/** The lifecycle of a node: when it is ready, and the order in which it drains and stops. */

import { systemClock } from '../base/clock.ts'
import type { StartError } from '../base/errors.ts'
import { withTimeout } from '../base/wait.ts'
import type { Runner } from '../exec/runner.ts'
import type { NodeCatchUp } from '../gateway/node-catch-up.ts'
import type { StoppableListener } from '../http/server/server.ts'
import type { ReadyCheck } from '../model/health.ts'
import type { BalancerNode } from './balancer.ts'
import type { ClusterNode } from './cluster/cluster.ts'
import type { VirtualIp } from './cluster/virtual-ip.ts'

export interface LifecycleDeps {
  readonly cluster: ClusterNode
  readonly balancing: BalancerNode
  readonly catchUp: NodeCatchUp
  readonly runner: Runner
  readonly virtualIp: VirtualIp
  /** How long running calls may take to finish. */
  readonly drainMs: number
}

/** The response of the last call may still be in transit after the call has finished. */
const lastResponsesMs = 1000
/** Minimum time between `/readyz` failing and the port closing, which resets new connections. */
const notReadyMs = 500

export class Lifecycle {
  readonly #deps: LifecycleDeps
  readonly #state: ReturnType<typeof trackReadiness>
  readonly #listeners: StoppableListener[] = []
  readonly #readyChecks: (() => ReadyCheck | readonly ReadyCheck[])[] = []
  #stopping: Promise<void> | undefined
  #isClosing = false

  constructor(deps: LifecycleDeps) {
    this.#deps = deps
    this.#state = trackReadiness(deps.catchUp)
  }

  /** True once the node is shutting down or leaving its cluster. */
  get isDraining(): boolean {
    return this.#state.isDraining
  }

  get isStopping(): boolean {
    return this.#stopping !== undefined
  }

  /** The listener is closed at shutdown, before the parts that its calls need. */
  addListener(listener: StoppableListener): void {
    this.#listeners.push(listener)
  }

  addReadyCheck(check: () => ReadyCheck | readonly ReadyCheck[]): void {
    this.#readyChecks.push(check)
  }

  /** The checks behind `/readyz`. */
  readyChecks(): ReadyCheck[] {
    const accepting: ReadyCheck = this.#state.isDraining
      ? { name: 'accepting', ok: false, reason: 'the node is shutting down', retryAfterS: 5 }
      : { name: 'accepting', ok: true }
    // The other checks read parts that are being closed.
    if (this.#isClosing) return [accepting]
    const current: ReadyCheck = this.#state.isCurrent
      ? { name: 'current', ok: true }
      : { name: 'current', ok: false, reason: 'the node is catching up', retryAfterS: 1 }
    return [accepting, current, ...this.#readyChecks.flatMap(check => check())]
  }

  /**
   * Takes over the parts of a fully built node. It stops on `stop` or at the cluster's request, and
   * `closed` settles afterwards.
   */
  run(resources: AsyncDisposable): { stop(): Promise<void>; readonly closed: Promise<void> } {
    const { cluster } = this.#deps
    const closed = Promise.withResolvers<void>()
    let stopError: StartError | undefined
    const stop = (): Promise<void> => {
      this.#stopping ??= this.#shutDown(resources)
      this.#stopping.then(
        () => (stopError === undefined ? closed.resolve() : closed.reject(stopError)),
        closed.reject,
      )
      return this.#stopping
    }
    void cluster.stopRequested.then(error => {
      stopError = error
      // `closed` reports a failure to stop.
      stop().catch(() => undefined)
    })
    cluster.beforeLeaving(() => this.#drainBeforeLeaving())
    return { stop, closed: closed.promise }
  }

  async #shutDown(resources: AsyncDisposable): Promise<void> {
    const { cluster, balancing, virtualIp } = this.#deps
    this.#state.isDraining = true
    await virtualIp.retire()
    const notReadySeen = balancing.balancer.isAlone ? undefined : Bun.sleep(notReadyMs)
    await Promise.all([balancing.drain(), cluster.transferLeadership(), notReadySeen])
    // New connections are refused from here on; open ones finish their current request.
    const connectionsClosed = Promise.all(this.#listeners.map(listener => listener.stop()))
    await this.#finishCalls()
    await withTimeout(systemClock, connectionsClosed, lastResponsesMs)
    // The open connections may have delivered more calls.
    await withTimeout(systemClock, balancing.balancer.waitUntilIdle(), lastResponsesMs)
    await Promise.all(this.#listeners.map(listener => listener.stop(true)))
    this.#isClosing = true
    await resources[Symbol.asyncDispose]()
  }

  async #drainBeforeLeaving(): Promise<void> {
    this.#state.isDraining = true
    await this.#deps.virtualIp.retire()
    await this.#deps.balancing.drain()
    await this.#finishCalls()
  }

  /** Waits for local calls, and for those that this node forwarded. */
  async #finishCalls(): Promise<void> {
    const { balancing, runner, drainMs } = this.#deps
    balancing.webSockets.close()
    const forwarded = withTimeout(systemClock, balancing.balancer.waitUntilIdle(), drainMs)
    await Promise.all([runner.drain(drainMs), forwarded])
  }
}

/** The flags behind `/readyz`. A node is current when it has caught up and knows its peers. */
export function trackReadiness(catchUp: NodeCatchUp) {
  const state = { isDraining: false, isCurrent: catchUp.isSingle }
  void catchUp.current
    .then(() => {
      state.isCurrent = true
    })
    .catch((error: unknown) => {
      // A node that is stopped before it has caught up closes its store during these reads.
      if (!state.isDraining) throw error
    })
  return state
}
