/**
 * Holds back starts and stops on this node, in the order of `model/services/order.ts`. Each wait
 * is bounded, because a database that is broken must not keep its clients down.
 */
import { FndError, ignoreOperational } from '../base/errors.ts'
import { pollUntil } from '../base/time/wait.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { FnSpec } from '../exec/driver.ts'
import type { ExecParts } from '../exec/parts.ts'
import { type Purpose, policyOf } from '../exec/policy.ts'
import { startTimeoutMsOf } from '../exec/service/web.ts'
import type { StartOrder } from '../exec/start/steps.ts'
import type { Balancer } from '../lb/balancer.ts'
import { handOffTimeoutMs } from '../lb/drain.ts'
import { hasTcpPorts } from '../model/private-ports.ts'
import { type OrderedFn, serversOf } from '../model/services/order.ts'
import { stopTimeoutMsOf } from '../model/settings.ts'
import type { FnRoute } from '../store/state/state.ts'

export interface OrderDeps {
  readonly cluster: ClusterParts
  /** These two are built after this part. */
  readonly exec: () => ExecParts
  readonly balancer: () => Pick<Balancer, 'explain'>
  readonly isStopping: () => boolean
  /** The config and the secrets of a spec. Throws `FndError`. */
  readonly variablesOf: (spec: FnSpec) => FnSpec['env']
}

interface LocalProcess {
  readonly spec: FnSpec
  readonly purpose: Purpose
}

const pollMs = 50

export class ServiceOrder implements StartOrder, Disposable {
  readonly #deps: OrderDeps
  /** Since when starts have found a server down, by the id of its function. */
  readonly #downSinceMs = new Map<string, number>()
  #isClosed = false

  constructor(deps: OrderDeps) {
    this.#deps = deps
  }

  serverAwaitedBy(spec: FnSpec, process = 'web'): string | undefined {
    const exec = this.#deps.exec()
    // A container that outlived fnd is running already.
    if (!spec.isService || exec.docker.driver.survivors.hasProcess(spec, process)) return undefined
    const servers = this.#serversOf(spec)
    const startMsOf = (route: FnRoute) => startTimeoutMsOf(exec.invocations.specOf(route))
    // They may have to start one after the other.
    const waitMsMax = servers.reduce((sum, route) => sum + startMsOf(route), 0)
    return servers.filter(route => this.#isExpected(route, waitMsMax))[0]?.fn.name
  }

  async waitForServers(spec: FnSpec, signal: AbortSignal, process?: string): Promise<void> {
    const isCancelled = () => signal.aborted || this.#isClosed
    const mayGoOn = () => isCancelled() || this.serverAwaitedBy(spec, process) === undefined
    await pollUntil(this.#deps.cluster.clock, mayGoOn, { pollMs, timeoutMs: Infinity })
    if (isCancelled()) throw new FndError('init-failed', { detail: 'the start was cancelled' })
  }

  async waitForClients(spec: FnSpec): Promise<void> {
    if (spec.service?.tcpPorts === undefined) return
    const clients = () => this.#leavingClientsOf(spec)
    const stopMs = clients().reduce((sum, one) => sum + stopTimeoutMsOf(one.spec), 0)
    const timeoutMs = handOffTimeoutMs + stopMs
    await pollUntil(this.#deps.cluster.clock, () => clients().length === 0, { pollMs, timeoutMs })
  }

  [Symbol.dispose](): void {
    this.#isClosed = true
  }

  /** Whether the server is down or about to restart, and likely to be up soon. */
  #isExpected(route: FnRoute, waitMsMax: number): boolean {
    const { cluster, balancer } = this.#deps
    const exec = this.#deps.exec()
    const { key, volume, isService, isStopped } = exec.invocations.specOf(route)
    const isUp =
      exec.runner.tcpPortsOf(key) !== undefined ||
      balancer()
        .explain(route)
        .seen.some(one => !one.isLocal && one.free + one.running > 0)
    // A change of the app's config replaces a server and its clients at the same time.
    const isChanging = route.rollout !== undefined && route.rollout.failure === undefined
    if ((isUp && !isChanging) || isStopped || (!isService && exec.specs.isLocal(route))) {
      this.#downSinceMs.delete(route.fn.id)
      return false
    }
    const nowMs = cluster.clock.monotonicMs()
    const sinceMs = this.#downSinceMs.get(route.fn.id) ?? nowMs
    this.#downSinceMs.set(route.fn.id, sinceMs)
    const refusal = volume && (exec.volumes.failureOf(route) ?? exec.volumes.refusalOf(volume))
    if (refusal !== undefined && refusal.code !== 'volume-busy') return false
    return !exec.runner.holdingOf(key).hasFailed && nowMs - sinceMs < waitMsMax
  }

  /** What runs here, may use the server, and is about to stop because the node stops or drains. */
  #leavingClientsOf(server: FnSpec): LocalProcess[] {
    const { cluster, exec, isStopping } = this.#deps
    if (this.#isClosed) return []
    const isDrained = cluster.store.state.node(cluster.nodeId)?.state !== 'active'
    if (!isStopping() && !isDrained) return []
    return this.#localProcesses().filter(({ spec, purpose }) => {
      if (spec.fnId === server.fnId) return false
      const isClient = () => this.#serversOf(spec).some(({ fn }) => fn.id === server.fnId)
      if (!isStopping()) return policyOf(spec, purpose).leavesDrainedNode && isClient()
      if (exec().staysRunning(spec, purpose)) return false
      // The processes of other apps can connect too.
      return spec.service?.tcpPorts === undefined || isClient()
    })
  }

  #localProcesses(): LocalProcess[] {
    const { runner, driver } = this.#deps.exec()
    return [
      ...runner.runningSpecs().map(spec => ({ spec, purpose: 'instance' as const })),
      ...driver.records.workers().map(spec => ({ spec, purpose: 'worker' as const })),
    ]
  }

  #serversOf({ appId, fnName }: FnSpec): FnRoute[] {
    const routes = this.#deps.cluster.store.routes.fnsOfApp(appId)
    const servers = routes.filter(({ fn }) => hasTcpPorts(fn))
    if (!servers.some(({ fn }) => fn.name === fnName)) return servers
    if (servers.length === 1) return []
    const ordered = servers.map(route => ({ ...this.#orderedFnOf(route), route }))
    return serversOf({ name: fnName }, ordered).map(({ route }) => route)
  }

  #orderedFnOf(route: FnRoute): OrderedFn {
    const { name, annotations } = route.fn
    const spec = this.#deps.exec().invocations.specOf(route)
    try {
      return { name, annotations, config: this.#deps.variablesOf(spec) }
    } catch (cause) {
      // Its start reports a secret that cannot be decrypted.
      ignoreOperational(cause)
      return { name, annotations, config: spec.env }
    }
  }
}
