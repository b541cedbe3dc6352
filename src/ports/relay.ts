/** Joins each client to the instance of its service, on this node or on another. */

import type { Address } from '../base/parse/address.ts'
import { backoffMs } from '../base/time/backoff.ts'
import type { TimerClock } from '../base/time/clock.ts'
import { sleep } from '../base/time/wait.ts'
import type { PortLinks } from '../cluster/link/port-links.ts'
import type { TcpPorts } from '../exec/driver.ts'
import type { SettledState } from './open-ports.ts'
import { PeerStreams, type Target } from './peer-streams.ts'
import { joinSides, type Side } from './side.ts'
import { SocketSide } from './socket-side.ts'
import type { Turns } from './turns.ts'

export interface RelayDeps {
  readonly clock: TimerClock
  readonly nodeId: number
  readonly turns: Turns
  readonly links: Pick<PortLinks, 'accept' | 'connect'>
  /** The node that should run the service; undefined if there is none now. */
  readonly nodeOf: (fnId: string) => number | undefined
  readonly appOf?: (fnId: string) => string | undefined
  /** The instance on this node that takes the next connection. */
  readonly instanceOf: (target: Target) => TcpPorts | undefined
  /**
   * Called after a failed attempt. Returns undefined for a declared port, which is always worth
   * another attempt.
   */
  readonly lookUp?: (target: Target) => Promise<SettledState> | undefined
  /** Whether the last lookup has found the port only on an instance that is starting. */
  readonly isEarly?: (target: Target) => boolean
  /** May wrap the connection to the instance at `host`. */
  readonly watch?: (target: Target, host: string, server: Side) => Side
  /** Whether the connection stays open while its instance stops. */
  readonly lastsUntilExit?: (target: Target) => boolean
  /** Connects for the client of a published port, which must not look like a local one. */
  readonly connectTcp?: (target: Target, address: Address) => Promise<SocketSide | undefined>
  /** Opens the instance's side of a UDP flow. */
  readonly connectUdp?: (target: Target, instance: TcpPorts) => Side | undefined
  /** How long a client may wait. 0 if the service is stopped or gone, or its home is lost. */
  readonly waitMsOf: (target: Target) => number
}

const retryMsMin = 20
const retryMsMax = 250

/** A service's published ports have a link of their own, so that a flood delays no other stream. */
function linkKeyOf(node: number, { fnId, published }: Target): string {
  return published === undefined ? `${node}` : `${node} ${fnId}`
}

export class Relay implements Disposable {
  readonly #deps: RelayDeps
  /** By the result of `linkKeyOf`. */
  readonly #peers = new Map<string, Promise<PeerStreams | undefined>>()
  readonly #servers = new WeakMap<TcpPorts, Set<SocketSide>>()
  #isClosed = false

  constructor(deps: RelayDeps) {
    this.#deps = deps
    deps.links.accept = (link, onClosed) =>
      new PeerStreams(link, onClosed, target => this.#connectLocally(target))
  }

  /** False if no instance has accepted in time, or the client has left. */
  async join(client: SocketSide, target: Target): Promise<boolean> {
    const { clock, waitMsOf, lookUp, isEarly } = this.#deps
    const startMs = clock.monotonicMs()
    for (let round = 1; !client.isClosed && !this.#isClosed; round++) {
      if (clock.monotonicMs() - startMs >= waitMsOf(target)) break
      if (await this.tryJoin(client, isEarly?.(target) ? { ...target, isEarly: true } : target))
        return true
      client.markWaiting()
      if ((await lookUp?.(target)) === 'closed') break
      await sleep(clock, backoffMs(round, retryMsMin, retryMsMax))
    }
    return false
  }

  [Symbol.dispose](): void {
    this.#isClosed = true
    this.#deps.links.accept = undefined
  }

  /** Closes the links of a service that has no published port and no client any more. */
  async closeLinksOf(fnId: string): Promise<void> {
    for (const [key, streams] of [...this.#peers])
      if (key.endsWith(` ${fnId}`)) (await streams)?.close()
  }

  /** Makes one attempt. After a failure, nothing of the client has been sent. */
  async tryJoin(client: Side, target: Target): Promise<boolean> {
    const node = this.#deps.nodeOf(target.fnId)
    if (node === undefined) return false
    this.#charge(client, target)
    if (node !== this.#deps.nodeId) {
      const streams = await this.#streamsTo(node, linkKeyOf(node, target))
      return streams?.open(target, client) ?? false
    }
    const server = await this.#connectLocally(target)
    if (server !== undefined) joinSides(client, server)
    return server !== undefined
  }

  async #connectLocally(target: Target): Promise<Side | undefined> {
    const instance = this.#isClosed ? undefined : this.#deps.instanceOf(target)
    if (target.published === 'udp') return instance && this.#deps.connectUdp?.(target, instance)
    const address = instance?.addressOf(target.port)
    if (instance === undefined || address === undefined) return undefined
    const server = await (target.published
      ? this.#deps.connectTcp?.(target, address)
      : SocketSide.connect(address, this.#deps.turns))
    if (server === undefined) return undefined
    if (instance.stopping.aborted) return void server.close()
    this.#charge(server, target)
    const servers = this.#serversOf(instance)
    if (!server.isClosed && !this.#deps.lastsUntilExit?.(target)) servers.add(server)
    server.onClosed = () => servers.delete(server)
    return this.#deps.watch?.(target, address.host, server) ?? server
  }

  #charge(side: Side, { fnId }: Target): void {
    side.chargeTo?.(this.#deps.appOf?.(fnId) ?? '')
  }

  #serversOf(instance: TcpPorts): Set<SocketSide> {
    const known = this.#servers.get(instance)
    if (known !== undefined) return known
    const servers = new Set<SocketSide>()
    this.#servers.set(instance, servers)
    // A server that stops gracefully waits for its clients, so their connections are half-closed.
    // The server can still send its last responses.
    instance.stopping.addEventListener('abort', () => {
      for (const server of servers) server.end()
    })
    return servers
  }

  #streamsTo(node: number, key: string): Promise<PeerStreams | undefined> {
    const streams = this.#peers.get(key) ?? this.#dial(node, key)
    this.#peers.set(key, streams)
    return streams
  }

  async #dial(node: number, key: string): Promise<PeerStreams | undefined> {
    let streams: PeerStreams | undefined
    await this.#deps.links.connect(node, (link, onClosed) => {
      streams = new PeerStreams(link, () => {
        this.#peers.delete(key)
        onClosed()
      })
    })
    if (streams !== undefined) return streams
    // All clients that wait for this node share the pause, instead of dialling one after another.
    await sleep(this.#deps.clock, retryMsMax)
    this.#peers.delete(key)
    return undefined
  }
}
