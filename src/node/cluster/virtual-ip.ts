/** Wires the virtual IP. Every node grants its lease; only those configured for it compete. */
import type { Logger } from '../../base/log.ts'
import type { PeerHandlerRegistry } from '../../cluster/link/handlers.ts'
import type { AddressDriver } from '../../cluster/virtual-ip/driver.ts'
import { grantCalls } from '../../cluster/virtual-ip/grants.ts'
import { Keeper } from '../../cluster/virtual-ip/keeper.ts'
import { Grantor } from '../../cluster/virtual-ip/lease.ts'
import type { Config } from '../../config/config.ts'
import type { ServerRequest } from '../../http/server/request.ts'
import type { Handler } from '../../http/server/response.ts'
import { syscall } from '../../linux/syscall.ts'
import type { Metrics } from '../../metrics/metrics.ts'
import type { ReadyCheck } from '../../model/warnings/health.ts'
import type { WireVirtualIp } from '../../wire/operations/status.ts'
import type { ClusterNode } from './cluster.ts'

export class VirtualIp implements Disposable {
  readonly #config: Config
  readonly #handlers: PeerHandlerRegistry
  readonly #leaseMs: number
  #driver: AddressDriver | undefined
  #keeper: Keeper | undefined
  readonly #requests = new Set<ServerRequest>()
  #report: () => WireVirtualIp | undefined = () => undefined

  private constructor(config: Config, handlers: PeerHandlerRegistry) {
    this.#handlers = handlers
    this.#config = config
    this.#leaseMs = 2 * config.cluster.electionTimeoutMs
  }

  /** Checks the machine, before the node joins a cluster. Rejects with `StartError`. */
  static async open(config: Config, handlers: PeerHandlerRegistry): Promise<VirtualIp> {
    const opened = new VirtualIp(config, handlers)
    const { virtualIp } = config
    if (virtualIp?.command !== undefined) {
      const { CommandDriver } = await import('../../cluster/virtual-ip/command-driver.ts')
      opened.#driver = new CommandDriver(virtualIp.command)
    } else if (virtualIp !== undefined) {
      const { InterfaceDriver } = await import('../../cluster/virtual-ip/interface-driver.ts')
      opened.#driver = await InterfaceDriver.open(virtualIp, opened.#leaseMs, syscall)
    }
    return opened
  }

  /** Called once the node listens. */
  start(deps: {
    readonly cluster: ClusterNode
    readonly metrics: Metrics
    readonly log: Logger
    /** The checks of `/readyz`. */
    readonly readyChecks: () => readonly ReadyCheck[]
  }): void {
    const { cluster, metrics, log, readyChecks } = deps
    const { store, peers } = cluster
    const { nodeId } = store.identity
    const [driver, leaseMs] = [this.#driver, this.#leaseMs]
    const addresses = this.#config.virtualIp?.addresses.map(({ host }) => host) ?? []
    // The monotonic clock starts with this process, so after the previous one's last grant.
    const grantor = new Grantor(peers.states().length === 0 ? 0 : leaseMs)
    this.#handlers.register({ calls: grantCalls(grantor, () => this.#keeper) })
    const holder = () => grantor.holder(performance.now())
    this.#report = () => {
      const claim = holder()
      if (claim === undefined && driver === undefined) return undefined
      return {
        addresses: claim?.addresses ?? addresses,
        holder_id: claim?.from ?? null,
        holder_name: (claim && store.state.node(claim.from)?.name) ?? null,
      }
    }
    metrics.add({
      name: 'fnd_virtual_ip_held',
      samples: () => (driver === undefined ? [] : [{ value: Number(holder()?.from === nodeId) }]),
    })
    if (driver === undefined) return
    const keeper = new Keeper({
      nodeId,
      addresses,
      leaseMs,
      grantor,
      driver,
      peers,
      log,
      conf: () => store.member.status().confState,
      isReady: () => readyChecks().every(({ ok }) => ok),
      awaitingPorts: () => new Set(this.#requests.values().map(({ peerPort }) => peerPort ?? 0)),
    })
    this.#keeper = keeper
    cluster.problems.add(() => keeper.problems())
  }

  report(): WireVirtualIp | undefined {
    return this.#report()
  }

  /** Tells the HTTP server when to close keep-alive connections; undefined without a virtual IP. */
  get isHandingOver(): (() => boolean) | undefined {
    return this.#driver && (() => this.#keeper?.isHandingOver === true)
  }

  /** Tracks the requests without a response yet, which a handover waits for. */
  around(handle: Handler): Handler {
    if (this.#driver === undefined) return handle
    return async request => {
      this.#requests.add(request)
      try {
        return await handle(request)
      } finally {
        this.#requests.delete(request)
      }
    }
  }

  /** Hands the address over, because this node is stopping or leaving. */
  async retire(): Promise<void> {
    await this.#keeper?.retire()
  }

  [Symbol.dispose](): void {
    this.#keeper?.[Symbol.dispose]()
    this.#driver?.[Symbol.dispose]()
  }
}
