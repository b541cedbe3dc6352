/** Shutdown of a node: calls end first, then everything that they need. */
import type { Config } from '../config.ts'
import type { StartError } from '../errors.ts'
import type { Runner } from '../exec/runner.ts'
import type { BalancerNode } from './balancer.ts'
import type { ClusterNode } from './cluster.ts'

/** Lets the cluster ask for a shutdown before the node is fully built. */
export class Ending {
  drainCalls = () => Promise.resolve()
  readonly #asked = Promise.withResolvers<StartError | undefined>()

  /** The reason of the first request; undefined for a normal shutdown. */
  get reason(): Promise<StartError | undefined> {
    return this.#asked.promise
  }

  ask(reason?: StartError): void {
    this.#asked.resolve(reason)
  }
}

/** After the last call ended its answer may still be on its way out. */
const lastAnswersMs = 1000
/** Least time between `/readyz` failing and the port closing, which resets new connections. */
const notReadyMs = 500

/** Stops the node on `stop`, or when the cluster asks for it. */
export function untilStopped(
  config: Config,
  resources: AsyncDisposableStack,
  running: {
    readonly state: { isDraining: boolean }
    readonly server: { stop(isNow?: boolean): Promise<void> }
    readonly runner: Runner
    readonly cluster: ClusterNode
    readonly balancing: BalancerNode
    readonly ending: Ending
    readonly collecting: Timer
  },
): { stop(): Promise<void>; readonly closed: Promise<void> } {
  const { state, server, runner, cluster, balancing, ending, collecting } = running
  const closed = Promise.withResolvers<void>()
  /** Calls that run here, and those that came here and run elsewhere. */
  const ended = async () => {
    balancing.webSockets.close()
    const { drainMs } = config.limits
    const away = Promise.race([balancing.balancer.quiet(), Bun.sleep(drainMs)])
    await Promise.all([runner.drain(drainMs), away])
  }
  let stopping: Promise<void> | undefined
  let fault: StartError | undefined
  const stop = (): Promise<void> => {
    stopping ??= (async () => {
      state.isDraining = true
      clearInterval(collecting)
      const noticed = balancing.balancer.isAlone ? undefined : Bun.sleep(notReadyMs)
      await Promise.all([balancing.drain(), cluster.handOver(), noticed])
      // New connections are refused at once; open ones finish what they are at.
      const drained = server.stop()
      await ended()
      await Promise.race([drained, Bun.sleep(lastAnswersMs)])
      // Connections that were open may have brought more.
      await Promise.race([balancing.balancer.quiet(), Bun.sleep(lastAnswersMs)])
      await server.stop(true)
      await resources.disposeAsync()
    })()
    stopping.then(
      () => (fault === undefined ? closed.resolve() : closed.reject(fault)),
      closed.reject,
    )
    return stopping
  }
  void ending.reason.then(reason => {
    fault = reason
    // A failure to stop shows in `closed`.
    stop().catch(() => undefined)
  })
  ending.drainCalls = async () => {
    state.isDraining = true
    await balancing.drain()
    await ended()
  }
  return { stop, closed: closed.promise }
}
