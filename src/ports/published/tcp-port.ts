/** Accepts the clients of one published TCP port, and hands them to the relay. */

import { constants } from 'node:os'
import { contain } from '../../base/faults.ts'
import { isSystemError } from '../../linux/errors.ts'
import { SocketSide } from '../socket-side.ts'
import { hasUnacknowledged, limitProbePause, silenceMsOf } from '../tcp-state.ts'
import { joinTimeoutMs, type OpenPort, PortCounts, type PortDeps } from './open-port.ts'
import type { PlannedPort } from './plan.ts'
import { unit } from './poller.ts'
import { clientKeyOf, proxyHeaderOf } from './socket-names.ts'
import {
  acceptClient,
  closeSocket,
  lastClientName,
  localNameOf,
  refuseClient,
  silenceMsMax,
} from './sockets.ts'

/**
 * Accepting a connection counts as this many datagrams of the poller's budget. A higher cost lowers
 * the rate, because each turn of the event loop then starts fewer connections.
 */
const acceptCost = 4
/**
 * Each client that waits for an instance retries on its own, so clients beyond this number stay in
 * the kernel's queue.
 */
const joiningMax = 128
const retryMs = 100
const checkEveryMs = 30_000
/** A client that is this silent while data waits for it has not read for about three minutes. */
const stalledMs = 60_000
const { EAGAIN, ECONNABORTED } = constants.errno

interface Connection {
  /** When the connection was accepted, or a sweep last found new traffic. */
  activeMs: number
  /** When a sweep next checks whether the client has vanished. */
  checkMs: number
  isJoined: boolean
  /** The bytes of the connection that have already been added to the port's counts. */
  received: number
  sent: number
}

export class TcpPort implements OpenPort {
  planned: PlannedPort
  readonly counts = new PortCounts()
  readonly #deps: PortDeps
  readonly #fd: number
  readonly #connections = new Map<SocketSide, Connection>()
  #joining = 0
  #state: 'accepting' | 'paused' | 'closed' = 'paused'

  /** Takes over the listening socket. */
  constructor(fd: number, planned: PlannedPort, deps: PortDeps) {
    this.planned = planned
    this.#deps = deps
    this.#fd = fd
    this.#resume()
  }

  get size(): number {
    return this.#connections.size
  }

  sweep(nowMs: number): void {
    for (const [client, connection] of this.#connections) {
      const hasTraffic = this.#countBytes(client, connection)
      if (hasTraffic && connection.isJoined) connection.activeMs = nowMs
      const timeoutMs = connection.isJoined ? this.planned.idleTimeoutMs : joinTimeoutMs
      if (nowMs - connection.activeMs >= timeoutMs) {
        if (connection.isJoined) this.counts.dropped.idle += 1
        else this.counts.failedMs = nowMs
        client.reset()
      } else if (nowMs >= connection.checkMs) {
        connection.checkMs = nowMs + resetIfVanished(client)
      }
    }
  }

  [Symbol.dispose](): void {
    this.#pause()
    this.#state = 'closed'
    closeSocket(this.#fd)
    for (const client of [...this.#connections.keys()]) client.abort()
  }

  #pause(): void {
    if (this.#state !== 'accepting') return
    this.#state = 'paused'
    this.#deps.poller.remove(this.#fd)
  }

  #resume(): void {
    if (this.#state !== 'paused' || this.#joining >= joiningMax) return
    try {
      this.#deps.poller.add(this.#fd, budget => this.#acceptSome(budget))
      this.#state = 'accepting'
    } catch (cause) {
      if (!isSystemError(cause)) throw cause
      this.#resumeLater()
    }
  }

  /**
   * Pauses accepting after an error. Without a free file descriptor, the socket would stay readable
   * and keep the event loop busy.
   */
  #resumeLater(): void {
    this.#pause()
    this.#deps.clock.after(retryMs, () => contain(unit, () => this.#resume()))
  }

  #acceptSome(budget: number): void {
    for (let left = budget; left > 0 && this.#state === 'accepting'; left -= acceptCost) {
      const fd = acceptClient(this.#fd)
      if (fd === -EAGAIN) return
      if (fd >= 0) contain(unit, () => this.#admit(fd, lastClientName))
      else if (fd !== -ECONNABORTED) this.#resumeLater()
    }
  }

  /** `name` is valid only until the first `await`. */
  async #admit(fd: number, name: Buffer): Promise<void> {
    const { slots, turns, clock } = this.#deps
    const { appId, key: portKey, hasProxyHeader } = this.planned
    const free = slots.take({ appId, portKey, clientKey: clientKeyOf(name) })
    if (free === undefined) {
      this.counts.dropped.limit += 1
      this.counts.limitedMs = clock.monotonicMs()
      return refuseClient(fd)
    }
    this.counts.accepted += 1
    if (++this.#joining >= joiningMax) this.#pause()
    try {
      const header = hasProxyHeader ? proxyHeaderOf(name, localNameOf(fd)) : undefined
      const client = await SocketSide.adopt(fd, turns, header)
      if (client === undefined || client.isClosed) free()
      else await this.#join(client, free)
    } finally {
      this.#joining -= 1
      this.#resume()
    }
  }

  async #join(client: SocketSide, free: () => void): Promise<void> {
    const { relay, clock, wake } = this.#deps
    const { fnId, target: port } = this.planned
    const activeMs = clock.monotonicMs()
    const checkMs = activeMs + checkEveryMs
    const connection = { activeMs, checkMs, isJoined: false, received: 0, sent: 0 }
    this.#connections.set(client, connection)
    client.onShed = () => {
      this.counts.dropped.limit += 1
    }
    client.onClosed = () => {
      this.#countBytes(client, connection)
      this.#connections.delete(client)
      free()
    }
    wake()
    try {
      if (this.#state === 'closed') return
      connection.isJoined = await relay.join(client, { fnId, port, published: 'tcp' })
      connection.activeMs = clock.monotonicMs()
      if (connection.isJoined) this.counts.failedMs = -Infinity
      else if (!client.isClosed) this.counts.failedMs = connection.activeMs
    } finally {
      if (!connection.isJoined) {
        this.counts.dropped.unavailable += 1
        client.reset()
      }
    }
  }

  /** Adds the connection's new bytes to the port's counts. Returns whether there were any. */
  #countBytes({ receivedBytes, sentBytes }: SocketSide, connection: Connection): boolean {
    const [received, sent] = [receivedBytes - connection.received, sentBytes - connection.sent]
    this.counts.bytes.in += received
    this.counts.bytes.out += sent
    connection.received = receivedBytes
    connection.sent = sentBytes
    return received + sent > 0
  }
}

/**
 * Keepalive does not apply while data is in flight, and retransmissions take 15 minutes. Returns
 * the time until the next check.
 */
function resetIfVanished(client: SocketSide): number {
  const silenceMs = silenceMsOf(client.fd)
  if (silenceMs >= silenceMsMax) client.reset()
  else if (silenceMs >= stalledMs && hasUnacknowledged(client.fd)) {
    // Probes would soon be 120 s apart, and a single lost one would make the client look vanished.
    // An earlier limit would shorten the time for which the kernel delivers data after a close.
    limitProbePause(client.fd, checkEveryMs)
  }
  return Math.min(checkEveryMs, silenceMsMax - silenceMs)
}
