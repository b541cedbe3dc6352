/**
 * Keeps this node's published ports equal to the settings of the services, and reports on them.
 * docs/decisions/0049-published-ports.md gives the reasons for the design.
 */
import { FndError } from '../../base/errors.ts'
import { contain } from '../../base/faults.ts'
import type { Address } from '../../base/parse/address.ts'
import type { TimerClock } from '../../base/time/clock.ts'
import { PacedTimer } from '../../base/time/paced-timer.ts'
import type { TcpPorts } from '../../exec/driver.ts'
import { isSystemError } from '../../linux/errors.ts'
import type { Metrics } from '../../metrics/metrics.ts'
import { portsNeedingSource, sourceAdvice } from '../../model/network/published-ports.ts'
import { isStopped } from '../../model/services/stopped.ts'
import { labelOf } from '../../model/settings/sections/published.ts'
import type { Warning } from '../../model/warnings/health.ts'
import type { FnRoute } from '../../store/state/state.ts'
import { claimAddress } from '../claim.ts'
import type { Target } from '../peer-streams.ts'
import type { Relay } from '../relay.ts'
import type { Side } from '../side.ts'
import { SocketSide } from '../socket-side.ts'
import type { Turns } from '../turns.ts'
import { type ClaimDeps, claimNameOf, claimPort } from './claims.ts'
import type { ClientSource } from './client-source.ts'
import { type Limits, Slots } from './limits.ts'
import type { OpenPort } from './open-port.ts'
import { type PlannedPort, planPorts } from './plan.ts'
import { Poller, unit } from './poller.ts'
import { connectFrom } from './server-sockets.ts'
import { closeSocket, Datagrams } from './sockets.ts'
import { TcpPort } from './tcp-port.ts'
import { UdpPort } from './udp-port.ts'
import { UdpServers } from './udp-servers.ts'

export interface PublishedPortsDeps extends ClaimDeps {
  readonly clock: TimerClock
  readonly nodeId: number
  readonly relay: Pick<Relay, 'join' | 'tryJoin' | 'closeLinksOf'>
  readonly turns: Turns
  readonly limits: Limits
  readonly source: ClientSource
  readonly metrics: Pick<Metrics, 'add'>
}

/**
 * Each service has its own poller and buffers, so that a flood of one service leaves the others
 * their share.
 */
interface Service {
  readonly poller: Poller
  readonly onShed: () => void
  readonly udpServers: UdpServers
}

const reopenMs = 1000
const sweepMs = 1000
const warnedMs = 300_000

export class PublishedPorts implements Disposable {
  readonly #deps: PublishedPortsDeps
  readonly #slots: Record<PlannedPort['protocol'], Slots>
  readonly #datagrams = new Datagrams()
  readonly #sweeps: PacedTimer
  /** By the key of the planned port. */
  readonly #open = new Map<string, { readonly port: OpenPort; readonly claim: Disposable }>()
  readonly #failures = new Map<PlannedPort, string>()
  /** By function id. */
  readonly #services = new Map<string, Service>()
  #stopped: ReadonlySet<string> = new Set()
  #planned: readonly PlannedPort[] = []
  /** The services whose clients this node refuses if it cannot use its source address. */
  #needingSource: readonly FnRoute[] = []
  #cancelReopen: (() => void) | undefined

  constructor(deps: PublishedPortsDeps) {
    this.#deps = deps
    this.#slots = { tcp: new Slots(deps.limits), udp: new Slots(deps.limits) }
    this.#sweeps = new PacedTimer(deps.clock, unit.operation, { busyMs: sweepMs }, () => {
      for (const port of this.#ports()) port.sweep(deps.clock.monotonicMs())
      return this.#ports().some(({ size }) => size > 0)
    })
    this.#register(deps.metrics)
  }

  /** The routes are in the order of their creation. */
  update(routes: readonly FnRoute[]): void {
    this.#planned = planPorts(routes)
    this.#needingSource = routes.filter(({ fn }) => portsNeedingSource(fn).length > 0)
    // The clients that came during a stop say nothing about the service after its start.
    for (const { planned, counts } of this.#ports())
      if (this.#stopped.has(planned.fnId)) counts.failedMs = -Infinity
    this.#stopped = new Set(routes.filter(({ fn }) => isStopped(fn)).map(({ fn }) => fn.id))
    const wanted = new Map(this.#planned.flatMap(one => (one.lostTo ? [] : [[one.key, one]])))
    for (const [key, { port, claim }] of this.#open) {
      // A failure says nothing about another port of the service.
      if (wanted.get(key)?.target !== port.planned.target) port.counts.failedMs = -Infinity
      port.planned = wanted.get(key) ?? port.planned
      if (wanted.has(key)) continue
      this.#open.delete(key)
      port[Symbol.dispose]()
      claim[Symbol.dispose]()
    }
    for (const fnId of this.#services.keys()) {
      if (this.#planned.some(one => one.fnId === fnId)) continue
      this.#services.delete(fnId)
      contain(unit, () => this.#deps.relay.closeLinksOf(fnId))
    }
    this.#openMissing()
  }

  connectionsOf(fnId: string): number {
    const own = this.#ports().filter(({ planned }) => planned.fnId === fnId)
    return own.reduce((sum, { planned, size }) => sum + (planned.protocol === 'tcp' ? size : 0), 0)
  }

  async connectTcp({ fnId, port }: Target, address: Address): Promise<SocketSide | undefined> {
    const source = this.#deps.source.choose(address.host, this.#leadingTo(fnId, 'tcp', port))
    const fd = source === undefined ? undefined : await connectFrom(source, address)
    const server = fd === undefined ? undefined : await SocketSide.adopt(fd, this.#deps.turns)
    if (server !== undefined) server.onShed = this.#serviceOf(fnId).onShed
    return server
  }

  connectUdp({ fnId, port }: Target, instance: TcpPorts): Side | undefined {
    return this.#serviceOf(fnId).udpServers.connect(instance, port)
  }

  warnings(): Warning[] {
    const nowMs = this.#deps.clock.monotonicMs()
    const { perClient, perPort, perApp, perNode } = this.#deps.limits
    const warnings = Array.from(this.#failures, ([planned, reason]): Warning => {
      const message = `cannot open the published port ${nameOf(planned)}: ${reason}`
      const hint = 'free the port, or publish another; the node tries again every second'
      return { subject: subjectOf(planned), code: 'published-port-unavailable', message, hint }
    })
    for (const { planned, counts } of this.#ports()) {
      const subject = subjectOf(planned)
      if (nowMs - counts.limitedMs < warnedMs) {
        const message = `the published port ${nameOf(planned)} has dropped clients at a limit: a node takes ${perClient} connections from one address, ${perPort} for a port, ${perApp} for an app and ${perNode} in all`
        const hint = "if this is a flood, block its senders in the host's firewall"
        warnings.push({ subject, code: 'published-port-full', message, hint, expected: true })
      }
      if (nowMs - counts.failedMs < warnedMs && !this.#stopped.has(planned.fnId)) {
        const message = `the last client of the published port ${nameOf(planned)} found no server at port ${planned.target}`
        const hint = `check that the service runs, and listens on 0.0.0.0:${planned.target}; in publish, the service's port comes last`
        warnings.push({ subject, code: 'published-port-unserved', message, hint, expected: true })
      }
    }
    return [...warnings, ...this.#sourceWarnings()]
  }

  [Symbol.dispose](): void {
    this.update([])
    this.#sweeps[Symbol.dispose]()
  }

  #ports(): OpenPort[] {
    return Array.from(this.#open.values(), ({ port }) => port)
  }

  #leadingTo(fnId: string, protocol: PlannedPort['protocol'], target: number): PlannedPort[] {
    return this.#planned.filter(
      one => one.fnId === fnId && one.protocol === protocol && one.target === target,
    )
  }

  #sourceWarnings(): Warning[] {
    const reason = this.#needingSource.length > 0 && this.#deps.source.whyProcessesAreClosed()
    if (!reason) return []
    return this.#needingSource.map(({ app, fn }) => ({
      subject: `${app.name}/${fn.name}`,
      code: 'published-port-unavailable',
      message: `${app.name}/${fn.name} gets no clients of its published ports on this node, because it would take them for local ones: ${reason}`,
      hint: sourceAdvice,
    }))
  }

  #serviceOf(fnId: string): Service {
    const known = this.#services.get(fnId)
    if (known !== undefined) return known
    const { clock, source } = this.#deps
    // The instance's end of a connection does not know which published port its client has used.
    const countDrop = (protocol: PlannedPort['protocol'], target?: number) => {
      const isOwn = (one: PlannedPort) =>
        one.fnId === fnId && one.protocol === protocol && one.target === (target ?? one.target)
      const counts = this.#open.values().find(({ port }) => isOwn(port.planned))?.port.counts
      if (counts !== undefined) counts.dropped.limit += 1
    }
    const poller = new Poller()
    const onDropped = (target: number) => countDrop('udp', target)
    const sourceFor = (host: string, target: number) =>
      source.choose(host, this.#leadingTo(fnId, 'udp', target))
    const service = {
      poller,
      onShed: () => countDrop('tcp'),
      udpServers: new UdpServers({
        clock,
        poller,
        datagrams: this.#datagrams,
        sourceFor,
        onDropped,
      }),
    }
    this.#services.set(fnId, service)
    return service
  }

  #openMissing(): void {
    this.#cancelReopen?.()
    this.#failures.clear()
    const missing = this.#planned.filter(({ key }) => !this.#open.has(key))
    for (const planned of missing) {
      const reason = planned.lostTo ? `${planned.lostTo} publishes it too` : this.#tryOpen(planned)
      if (reason !== undefined) this.#failures.set(planned, reason)
    }
    if (missing.every(({ key, lostTo }) => lostTo || this.#open.has(key))) return
    const reopen = () => contain(unit, () => this.#openMissing())
    this.#cancelReopen = this.#deps.clock.after(reopenMs, reopen)
  }

  /**
   * Returns why the port could not be opened. A port that another node on this machine has is no
   * failure.
   */
  #tryOpen(planned: PlannedPort): string | undefined {
    const { clock, relay, turns, clusterId, nodeId } = this.#deps
    const claimed = claimPort(this.#deps, planned)
    if (claimed === 'shared') return undefined
    if ('reason' in claimed) return claimed.reason
    let claim: Disposable | undefined
    try {
      claim = claimAddress(claimNameOf(planned), clusterId, nodeId)
      const { poller } = this.#serviceOf(planned.fnId)
      const shared = { slots: this.#slots[planned.protocol], datagrams: this.#datagrams }
      const wake = () => this.#sweeps.wake()
      const udpPorts = () => this.#ports().filter(port => port instanceof UdpPort)
      const deps = { clock, relay, turns, poller, wake, udpPorts, ...shared }
      const Port = planned.protocol === 'tcp' ? TcpPort : UdpPort
      this.#open.set(planned.key, { port: new Port(claimed.fd, planned, deps), claim })
      return undefined
    } catch (cause) {
      claim?.[Symbol.dispose]()
      closeSocket(claimed.fd)
      if (cause instanceof FndError) return cause.detail ?? cause.message
      if (isSystemError(cause)) return cause.message
      throw cause
    }
  }

  #register(metrics: PublishedPortsDeps['metrics']): void {
    const each = <T>(sampleOf: (port: OpenPort, labels: Labels) => T | T[]) => {
      return () => this.#ports().flatMap(port => sampleOf(port, labelsOf(port.planned)))
    }
    metrics.add({
      name: 'fnd_published_connections',
      samples: each(({ size }, labels) => ({ labels, value: size })),
    })
    metrics.add({
      name: 'fnd_published_connections_total',
      samples: each(({ counts }, labels) => ({ labels, value: counts.accepted })),
    })
    metrics.add({
      name: 'fnd_published_bytes_total',
      samples: each(({ counts }, labels) =>
        Object.entries(counts.bytes).map(([direction, value]) => ({
          labels: { ...labels, direction },
          value,
        })),
      ),
    })
    metrics.add({
      name: 'fnd_published_dropped_total',
      samples: each(({ counts }, labels) =>
        Object.entries(counts.dropped).map(([reason, value]) => ({
          labels: { ...labels, reason },
          value,
        })),
      ),
    })
  }
}

type Labels = Record<'app' | 'port', string>

function labelsOf(planned: PlannedPort): Labels {
  return { app: planned.appName, port: labelOf(planned) }
}

function subjectOf({ appName, fnName }: PlannedPort): string {
  return `${appName}/${fnName}`
}

function nameOf(planned: PlannedPort): string {
  return `${labelOf(planned)} of ${subjectOf(planned)}`
}
