/**
 * Receives the datagrams of one published UDP port. The datagrams from one client's address and
 * port form a flow, which the relay joins to an instance like a connection. A datagram that cannot
 * be forwarded is dropped.
 */
import { constants } from 'node:os'
import { contain } from '../../base/faults.ts'
import { pieceBytesMax } from '../peer-streams.ts'
import type { Failure, Side } from '../side.ts'
import { portToShrink } from './limits.ts'
import { joinTimeoutMs, type OpenPort, PortCounts, type PortDeps } from './open-port.ts'
import type { PlannedPort } from './plan.ts'
import { unit } from './poller.ts'
import { closeSocket, isToIpv6Group, withoutSource } from './sockets.ts'

/**
 * A flow's idle timeout exceeds the usual intervals of keep-alive messages, which are chosen for
 * NAT.
 */
const flowIdleMs = 120_000
/** A new flow costs about as much of the poller's budget as this many datagrams. */
const flowCost = 4
/**
 * A new flow waits for the instance's node. These limits bound the number of waiting flows, and
 * what each of them buffers.
 */
const joiningMax = 512
const earlyDatagramsMax = 32
const earlyBytesMax = 64 * 1024
/**
 * Some servers never respond, so a datagram that is not refused proves a server too. It must come
 * this long after the last refusal, because a kernel sends only one refusal a second.
 */
const unrefusedMs = 3000
const { EINVAL, ENETUNREACH } = constants.errno

export interface UdpPortDeps extends PortDeps {
  /** Lists the node's UDP ports, including this one. */
  readonly udpPorts: () => readonly UdpPort[]
}

export class UdpPort implements OpenPort {
  planned: PlannedPort
  readonly counts = new PortCounts()
  readonly #deps: UdpPortDeps
  readonly #fd: number
  /**
   * By `Datagrams.lastPath`. The flow whose client has been silent for the longest time comes
   * first.
   */
  readonly #flows = new Map<string, Flow>()
  #joining = 0
  /** Since when all new flows have found no instance. */
  #missedMs: number | undefined

  /** Takes over the bound socket, unless it throws `SyscallError`. */
  constructor(fd: number, planned: PlannedPort, deps: UdpPortDeps) {
    this.planned = planned
    this.#deps = deps
    this.#fd = fd
    deps.poller.add(fd, budget => this.#receiveSome(budget))
  }

  get size(): number {
    return this.#flows.size
  }

  get appId(): string {
    return this.planned.appId
  }

  sweep(nowMs: number): void {
    for (const flow of this.#flows.values()) {
      if (flow.isJoined && flow.activeMs - this.counts.failedMs >= unrefusedMs)
        this.counts.failedMs = -Infinity
      if (flow.hasTraffic) flow.activeMs = nowMs
      flow.hasTraffic = false
      if (nowMs - flow.activeMs >= flowIdleMs) flow.close()
    }
  }

  [Symbol.dispose](): void {
    for (const flow of this.#flows.values()) flow.close()
    this.#deps.poller.remove(this.#fd)
    closeSocket(this.#fd)
  }

  #receiveSome(budget: number): void {
    const { datagrams } = this.#deps
    for (let left = budget; left > 0; left--) {
      const bytes = datagrams.receive(this.#fd)
      if (bytes === undefined || bytes === 'failed') return
      const path = datagrams.lastPath()
      const known = this.#flows.get(path)
      if (known === undefined) left -= flowCost
      const flow = known ?? this.#open(path)
      this.counts.bytes.in += bytes.length
      if (flow === undefined || !flow.pass(bytes)) this.counts.dropped.limit += 1
      if (flow === undefined) continue
      this.#flows.delete(path)
      this.#flows.set(path, flow)
    }
  }

  #open(path: string): Flow | undefined {
    const free = this.#joining < joiningMax ? this.#takeSlot(path) : undefined
    if (free === undefined) {
      this.counts.limitedMs = this.#deps.clock.monotonicMs()
      return undefined
    }
    const flow = new Flow(this.#responderOf(path), failure => {
      this.#flows.delete(path)
      free()
      if (failure !== 'refused') return
      this.counts.dropped.unavailable += 1
      this.counts.failedMs = this.#deps.clock.monotonicMs()
    })
    this.counts.accepted += 1
    this.#deps.wake()
    contain(unit, () => this.#join(flow))
    return flow
  }

  /**
   * A response comes from the address that the client has sent to, unless that is a broadcast or
   * multicast address. The kernel refuses those of IPv4 as a source, but would use those of IPv6.
   */
  #responderOf(path: string): (bytes: Buffer) => void {
    const { datagrams } = this.#deps
    let back = isToIpv6Group(path) ? withoutSource(path) : path
    return bytes => {
      this.counts.failedMs = -Infinity
      let sent = datagrams.send(this.#fd, bytes, back)
      if (sent === -EINVAL || sent === -ENETUNREACH) {
        sent = datagrams.send(this.#fd, bytes, withoutSource(path))
        if (sent >= 0) back = withoutSource(path)
      }
      if (sent >= 0) this.counts.bytes.out += sent
      else this.counts.dropped.limit += 1
    }
  }

  /** Each DNS query is a flow, so a new one replaces an old one instead of being refused. */
  #takeSlot(path: string): (() => void) | undefined {
    const { slots, udpPorts } = this.#deps
    // A sender can forge its address, so a limit for each address would protect nothing.
    const owner = { appId: this.planned.appId, portKey: this.planned.key, clientKey: path }
    const free = slots.take(owner)
    if (free !== undefined) return free
    const { limits } = slots
    const port = this.size >= limits.perPort ? this : portToShrink(this, udpPorts(), limits)
    port.#flows.values().next().value?.close()
    return slots.take(owner)
  }

  async #join(flow: Flow): Promise<void> {
    const { fnId, target: port } = this.planned
    let isJoined = false
    this.#joining += 1
    try {
      // A client repeats a datagram that gets no response, so one attempt is enough.
      isJoined = await this.#deps.relay.tryJoin(flow, { fnId, port, published: 'udp' })
    } finally {
      this.#joining -= 1
      if (isJoined) this.#missedMs = undefined
      else {
        this.#countMiss()
        flow.close()
      }
    }
  }

  /** A restart causes no warning, so the instance must be missing as long as a TCP client waits. */
  #countMiss(): void {
    const nowMs = this.#deps.clock.monotonicMs()
    this.counts.dropped.unavailable += 1
    this.#missedMs ??= nowMs
    if (nowMs - this.#missedMs >= joinTimeoutMs) this.counts.failedMs = nowMs
  }
}

/** The client's side of a flow. */
class Flow implements Side {
  hasTraffic = true
  activeMs = 0
  readonly #send: (bytes: Buffer) => void
  readonly #onClosed: (failure?: Failure) => void
  #other: Side | undefined
  #early: Buffer[] = []
  #earlyBytes = 0
  #isPaused = false
  #isClosed = false

  constructor(send: (bytes: Buffer) => void, onClosed: (failure?: Failure) => void) {
    this.#send = send
    this.#onClosed = onClosed
  }

  get isJoined(): boolean {
    return this.#other !== undefined
  }

  /** Passes a datagram of the client on. False if it is dropped. */
  pass(bytes: Buffer): boolean {
    this.hasTraffic = true
    if (this.#isPaused || this.#other?.isCongested || bytes.length > pieceBytesMax) return false
    if (this.#other !== undefined) this.#other.write(bytes)
    else {
      this.#earlyBytes += bytes.length
      if (this.#early.length >= earlyDatagramsMax || this.#earlyBytes > earlyBytesMax) return false
      this.#early.push(Buffer.from(bytes))
    }
    return true
  }

  attach(other: Side): void {
    this.#other = other
    if (this.#isClosed) other.close()
    else for (const bytes of this.#early) other.write(bytes)
    this.#early = []
  }

  write(bytes: Buffer): void {
    this.hasTraffic = true
    if (!this.#isClosed) this.#send(bytes)
  }

  end(): void {
    this.close()
  }

  abort(failure: Failure): void {
    this.close(failure)
  }

  close(failure?: Failure): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#onClosed(failure)
    this.#other?.close()
  }

  pause(): void {
    this.#isPaused = true
  }

  resume(): void {
    this.#isPaused = false
  }
}
