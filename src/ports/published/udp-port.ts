/**
 * Receives the datagrams of one published UDP port. The datagrams from one client's address and
 * port form a flow, which the relay joins to an instance like a connection. A datagram that cannot
 * be forwarded is dropped.
 */
import { contain } from '../../base/faults.ts'
import { pieceBytesMax } from '../peer-streams.ts'
import type { Side } from '../side.ts'
import { type OpenPort, PortCounts, type PortDeps } from './open-port.ts'
import type { PlannedPort } from './plan.ts'
import { unit } from './poller.ts'
import { closeSocket } from './sockets.ts'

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

export class UdpPort implements OpenPort {
  planned: PlannedPort
  readonly counts = new PortCounts()
  readonly #deps: PortDeps
  readonly #fd: number
  /**
   * By `Datagrams.lastPath`. The flow whose client has been silent for the longest time comes
   * first.
   */
  readonly #flows = new Map<string, Flow>()
  #joining = 0

  /** Takes over the bound socket, unless it throws `SyscallError`. */
  constructor(fd: number, planned: PlannedPort, deps: PortDeps) {
    this.planned = planned
    this.#deps = deps
    this.#fd = fd
    deps.poller.add(fd, budget => this.#receiveSome(budget))
  }

  get size(): number {
    return this.#flows.size
  }

  sweep(nowMs: number): void {
    for (const flow of this.#flows.values()) {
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
    const flow = new Flow(
      bytes => {
        if (this.#deps.datagrams.send(this.#fd, bytes, path)) this.counts.bytes.out += bytes.length
        else this.counts.dropped.limit += 1
      },
      () => {
        this.#flows.delete(path)
        free()
      },
    )
    this.counts.accepted += 1
    this.#deps.wake()
    contain(unit, () => this.#join(flow))
    return flow
  }

  /** Each DNS query is a flow, so a full port closes its oldest one instead of refusing. */
  #takeSlot(path: string): (() => void) | undefined {
    const { slots } = this.#deps
    // A sender can forge its address, so a limit for each address would protect nothing.
    const owner = { appId: this.planned.appId, portKey: this.planned.key, clientKey: path }
    const free = slots.take(owner)
    if (free !== undefined) return free
    this.#flows.values().next().value?.close()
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
      if (!isJoined) {
        this.counts.dropped.unavailable += 1
        flow.close()
      }
    }
  }
}

/** The client's side of a flow. */
class Flow implements Side {
  hasTraffic = true
  activeMs = 0
  readonly #send: (bytes: Buffer) => void
  readonly #onClosed: () => void
  #other: Side | undefined
  #early: Buffer[] = []
  #earlyBytes = 0
  #isPaused = false
  #isClosed = false

  constructor(send: (bytes: Buffer) => void, onClosed: () => void) {
    this.#send = send
    this.#onClosed = onClosed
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

  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#onClosed()
    this.#other?.close()
  }

  pause(): void {
    this.#isPaused = true
  }

  resume(): void {
    this.#isPaused = false
  }
}
