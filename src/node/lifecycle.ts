/** The lifecycle of a node: when it is ready, and the order in which it drains and stops. */

import type { StartError } from '../base/errors.ts'
import { reportFault } from '../base/faults.ts'
import { systemClock } from '../base/time/clock.ts'
import { pollUntil, withTimeout } from '../base/time/wait.ts'
import type { ActiveCall } from '../exec/calls/active-call.ts'
import { endForwardedStreams, isWorthFinishing } from '../exec/calls/streams.ts'
import type { Runner } from '../exec/runner.ts'
import type { NodeCatchUp } from '../gateway/node-catch-up.ts'
import { OpenResponses } from '../http/server/open-responses.ts'
import { acceptWaitingConnections, type StoppableListener } from '../http/server/server.ts'
import type { ReadyCheck } from '../model/warnings/health.ts'
import type { BalancerNode } from './balancer.ts'
import { ClosingTime } from './closing-time.ts'
import type { ClusterNode } from './cluster/cluster.ts'
import type { VirtualIp } from './cluster/virtual-ip.ts'

export interface LifecycleDeps {
  readonly cluster: ClusterNode
  readonly balancing: BalancerNode
  readonly catchUp: NodeCatchUp
  readonly runner: Runner
  readonly virtualIp: VirtualIp
  /** How long running work may take to finish. */
  readonly drainMs: number
  /** Stops the containers that are left after the drain, or leaves them to the next process. */
  readonly endContainers: (isUpgrade: boolean) => Promise<void>
}

export interface StopOptions {
  /** Another process follows at once, and adopts the containers of services. */
  readonly isUpgrade?: boolean
  readonly beforeClosingPorts?: () => Promise<void>
}

/** The response of the last call may still be in transit after the call has finished. */
const lastResponsesMs = 1000
/** Minimum time between `/readyz` failing and the port closing, which resets new connections. */
const notReadyMs = 500
/** How long a client may take to read the end of a download from the kernel's buffers. */
const lastReadMs = 5000
const roundTripMsMax = 1000
const pollMs = 20

export class NodeLifecycle {
  readonly responses = new OpenResponses()
  readonly #deps: LifecycleDeps
  readonly #state: ReturnType<typeof trackReadiness>
  readonly #listeners: StoppableListener[] = []
  readonly #drains: (() => Promise<void>)[] = []
  readonly #readyChecks: (() => ReadyCheck | readonly ReadyCheck[])[] = []
  #stopping: Promise<void> | undefined
  #isServing = true
  #isClosing = false
  #isUpgrading = false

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

  get isUpgrading(): boolean {
    return this.#isUpgrading
  }

  /** False once a node that stops has begun to close its ports. */
  get isServing(): boolean {
    return this.#isServing
  }

  /** The listener is closed at shutdown, before the parts that its calls need. */
  addListener(listener: StoppableListener): void {
    this.#listeners.push(listener)
  }

  /** `drain` is called at shutdown, and the ports stay open for it within the drain timeout. */
  addDrain(drain: () => Promise<void>): void {
    this.#drains.push(drain)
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
  run(resources: AsyncDisposable): {
    stop(options?: StopOptions): Promise<void>
    readonly closed: Promise<void>
  } {
    const { cluster } = this.#deps
    const closed = Promise.withResolvers<void>()
    let stopError: StartError | undefined
    const stop = (options: StopOptions = {}): Promise<void> => {
      this.#stopping ??= this.#shutDown(resources, options)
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

  async #shutDown(resources: AsyncDisposable, options: StopOptions): Promise<void> {
    const { cluster, balancing, virtualIp, drainMs } = this.#deps
    this.#state.isDraining = true
    this.#isUpgrading = options.isUpgrade === true
    await virtualIp.retire()
    // A node without peers goes on as usual, and starts instances, until its ports close.
    const handOff = balancing.balancer.isAlone ? [] : [balancing.drain(), Bun.sleep(notReadyMs)]
    await Promise.all([...handOff, cluster.transferLeadership()])
    const deadlineMs = performance.now() + drainMs
    const drains = this.#startDrains()
    await this.#serveWhileWorking(drains)
    this.#isServing = false
    await balancing.drain()
    const announced = withTimeout(systemClock, this.responses.announceStop(), roundTripMsMax)
    await options.beforeClosingPorts?.()
    await acceptWaitingConnections()
    // New connections are refused from here on; open ones finish their current request.
    const connectionsClosed = Promise.all(this.#listeners.map(listener => listener.stop()))
    await announced
    // Calls that arrived just before the deadline still get a moment.
    await this.#finishCalls(
      Math.max(deadlineMs, performance.now() + Math.min(drainMs, lastResponsesMs)),
    )
    await withTimeout(systemClock, connectionsClosed, lastResponsesMs)
    // The open connections may have delivered more calls.
    await withTimeout(systemClock, balancing.balancer.waitUntilIdle(), lastResponsesMs)
    await Promise.all(drains)
    await this.#pollUntil(
      () => !this.responses.isStillRead,
      Math.min(lastReadMs, msUntil(deadlineMs)),
    )
    await Promise.all(this.#listeners.map(listener => listener.stop(true)))
    await this.#deps.endContainers(this.#isUpgrading)
    this.#isClosing = true
    await resources[Symbol.asyncDispose]()
  }

  async #drainBeforeLeaving(): Promise<void> {
    const { virtualIp, balancing, drainMs } = this.#deps
    this.#state.isDraining = true
    await virtualIp.retire()
    await balancing.drain()
    await this.#finishCalls(performance.now() + drainMs)
  }

  /** Each drain leaves the returned set when it has finished. */
  #startDrains(): ReadonlySet<Promise<unknown>> {
    const running = new Set<Promise<unknown>>()
    for (const drain of this.#drains) {
      const done: Promise<unknown> = drain()
        .catch(cause => reportFault(cause, { operation: 'stopping' }))
        .finally(() => running.delete(done))
      running.add(done)
    }
    return running
  }

  async #serveWhileWorking(drains: ReadonlySet<unknown>): Promise<void> {
    const { balancing, drainMs } = this.#deps
    // In a cluster, downloads finish behind closed ports, so that new visitors try another node.
    const visits = () => (balancing.balancer.isAlone ? this.#visits() : [])
    const running = () => [
      ...drains,
      ...this.#localCalls(),
      ...this.responses.operations(),
      ...visits(),
    ]
    const startMs = performance.now()
    const closingTime = new ClosingTime(running(), drainMs)
    await this.#pollUntil(
      () => closingTime.hasCome(running(), performance.now() - startMs),
      drainMs,
    )
  }

  /** Waits for local calls, forwarded ones and downloads, and stops the instances. */
  async #finishCalls(deadlineMs: number): Promise<void> {
    const { balancing, runner, drainMs } = this.#deps
    // Until the runner drains, these calls can reach `FND_URL` on the connections that are open.
    const calls = new Set(this.#localCalls())
    const haveFinished = () => !runner.calls().some(call => calls.has(call))
    await this.#pollUntil(haveFinished, msUntil(deadlineMs))
    await Promise.all([
      runner.drain(msUntil(deadlineMs), drainMs),
      this.#finishResponses(balancing.balancer.waitUntilIdle(), deadlineMs),
    ])
  }

  async #finishResponses(forwarded: Promise<void>, deadlineMs: number): Promise<void> {
    let isForwarding = true
    void forwarded.then(() => {
      isForwarding = false
    })
    const isDone = () =>
      this.#visits().length === 0 && !isForwarding && this.#localCalls().length === 0
    await this.#pollUntil(isDone, msUntil(deadlineMs))
    // A server that stops gracefully would wait for these.
    for (const request of this.responses.downloads()) request.abort()
  }

  /** The runner knows neither the requests to static sites nor those that are still arriving. */
  #visits(): unknown[] {
    const polls = this.#deps.runner.calls().filter(call => !isWorthFinishing(call))
    const pollers = new Set(polls.map(({ request }) => request.caller))
    const calls = this.responses.calls().filter(request => !pollers.has(request))
    return [...calls, ...this.responses.downloads()]
  }

  #localCalls(): ActiveCall[] {
    return this.#deps.runner.calls().filter(isWorthFinishing)
  }

  /** Ends streams at each poll, because their clients reconnect for as long as they can. */
  #pollUntil(isMet: () => boolean, timeoutMs: number): Promise<boolean> {
    const { balancing, runner } = this.#deps
    balancing.webSockets.close()
    const poll = (): boolean => {
      this.responses.endEventStreams()
      endForwardedStreams(runner.calls())
      return isMet()
    }
    return pollUntil(systemClock, poll, { pollMs, timeoutMs })
  }
}

function msUntil(deadlineMs: number): number {
  return Math.max(0, deadlineMs - performance.now())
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
