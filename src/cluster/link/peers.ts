/**
 * This node's connections to its peers. One listener serves members and joining nodes. Each peer
 * has three connections, so that nothing urgent waits behind bulk data: for Raft's messages, for
 * calls, and for large transfers.
 */
import { assert, FndError } from '../../errors.ts'
import type { Message, NodeId } from '../../raft/types.ts'
import { decodeMessages } from '../../raft/wire.ts'
import { CallLink, serveCalls } from './calls.ts'
import { receive, type Self, unreachable } from './connection.ts'
import { services } from './exchange-frames.ts'
import { frameKinds } from './frames.ts'
import { type Hello, protocolMax, protocolMin, type Refusal } from './hello.ts'
import * as oldStreams from './old-streams.ts'
import { pongFrame, RaftLink } from './raft-link.ts'
import type { Served, ServedHandler } from './requests-in.ts'
import type { Asked, Asker } from './requests-out.ts'
import { download, transferHandlers, upload } from './transfers.ts'
import { type Credentials, type Link, PeerListener } from './transport.ts'
import type { PeerHandlers, PeerState, Peers } from './types.ts'

/** Size limit of a frame of Raft messages: a batch and its kind. */
const messagesFrameBytesMax = 17 * 1024 * 1024

/** Clocks of members that differ by more are reported: certificates and tokens depend on them. */
const skewMsWarned = 5000

const closeMsMax = 500

/** Delay before a lost or failed connection is retried. */
const keepAfterMs = 200

export interface PeersOptions {
  readonly clusterId: string
  readonly nodeId: NodeId
  readonly groupId: number
  /** Random for each start of the process. */
  readonly incarnation: string
  readonly commandVersion: number
  readonly version: string
  readonly credentials: Credentials
  /** Where the peer port listens. Port 0: any. */
  readonly host: string
  readonly port: number
  /** `host:port` where others reach it, from the port that it got. */
  readonly advertise: (port: number) => string
  readonly wallMs: () => number
  /** The newest protocol version to offer. */
  readonly protocolMax?: number
  /** Uniform in [0, 1). */
  readonly random: () => number
  readonly handlers: PeerHandlers
  readonly events: PeerEvents
}

/** Events for the rest of the node. Never called synchronously from a method of `Peers`. */
export interface PeerEvents {
  /** Messages received from `from`, which may have forwarded them. The array may be kept. */
  messages(from: NodeId, messages: Message[]): void
  /** Something to this peer was lost, or it cannot be connected to. */
  unreachable(nodeId: NodeId): void
  /**
   * Refuses a node that was removed. An unknown node is admitted, since a member that is behind
   * must listen to a newer leader to learn of it.
   */
  admit(nodeId: NodeId, hello: Hello): Refusal | undefined
  /** A member said hello: perhaps one that `setMembers` is to name, or from a new address. */
  hello(nodeId: NodeId, hello: Hello): void
  /** For the log: why there is no connection to a peer. Told when the reason changes. */
  problem(nodeId: NodeId, reason: string, refusal: Refusal | undefined): void
  /** For the log: a node was turned away. */
  refused(refusal: Refusal, hello: Hello, remoteAddress: string): void
  /** Called when a peer becomes reachable for function calls, or stops being so. */
  takesCalls(nodeId: NodeId, isReady: boolean): void
  /** For the log: a member broke the protocol, and its connection was closed. */
  nonsense(nodeId: NodeId, what: string): void
  /** For the log: clocks differ. Told once until they agree again. */
  skew(nodeId: NodeId, skewMs: number): void
  /** A node wants to join. Must set `link.end`, and call `link.settle` if it may stay. */
  joiner(link: Link, hello: Hello): void
  /** A handler failed with something other than an `FndError`. */
  bug(error: unknown): void
}

export interface Member {
  readonly id: NodeId
  readonly address: string
}

export interface PeerStatus extends PeerState {
  /** Why there is no connection. */
  readonly problem: string | undefined
  /** Messages to it that were not sent, since the start. */
  readonly dropped: number
  /** As of its last hello in either direction. */
  readonly version: string | undefined
  readonly commandVersion: number | undefined
}

interface Peer {
  readonly id: NodeId
  /** As `setMembers` said it last; a hello may have taught a newer one. */
  configuredAddress: string
  readonly raft: RaftLink
  readonly calls: CallLink
  readonly transfers: CallLink
  /** The connection on which the peer sends its Raft messages. */
  inbound: Link | undefined
  skewMs: number | undefined
  isSkewTold: boolean
  hello: Hello | undefined
}

export class ClusterPeers implements Peers {
  readonly #options: PeersOptions
  readonly #self: Self
  readonly #peers = new Map<NodeId, Peer>()
  readonly #listener: PeerListener
  /** Handlers by service. */
  readonly #exchanges: ReadonlyMap<number, ServedHandler>
  #credentials: Credentials
  #isStopped = false
  /** Where others reach this node. */
  readonly address: string

  /** Listens at once. Throws what listening throws, for example when the port is taken. */
  constructor(options: PeersOptions) {
    this.#options = options
    this.#credentials = options.credentials
    const { clusterId, nodeId, groupId, incarnation, commandVersion, version } = options
    this.#self = {
      hello: () => ({
        ...{
          protocolMin,
          protocolMax: options.protocolMax ?? protocolMax,
          clusterId,
          nodeId,
          groupId,
          incarnation,
        },
        ...{ commandVersion, version, address: this.address },
      }),
      credentials: () => this.#credentials,
      wallMs: options.wallMs,
    }
    this.#exchanges = new Map([
      [services.invoke, request => this.#invoked(request)],
      ...transferHandlers(options.handlers, error => options.events.bug(error)),
    ])
    const { host, port, credentials } = options
    const onLink = (link: Link) => this.#received(link)
    this.#listener = new PeerListener({ host, port, credentials, onLink })
    this.address = options.advertise(this.#listener.port)
  }

  get port(): number {
    return this.#listener.port
  }

  /** Uses new credentials for future connections; open ones are kept. */
  async renew(credentials: Credentials): Promise<void> {
    this.#credentials = credentials
    await this.#listener.renew(credentials)
  }

  /** All members; this node may be among them. */
  setMembers(members: readonly Member[]): void {
    if (this.#isStopped) return
    const wanted = new Map(members.map(({ id, address }) => [id, address]))
    wanted.delete(this.#options.nodeId)
    for (const peer of [...this.#peers.values()]) if (!wanted.has(peer.id)) this.#remove(peer)
    for (const [id, address] of wanted) {
      const peer = this.#peers.get(id)
      if (peer === undefined) {
        this.#peers.set(id, this.#add(id, address))
      } else if (peer.configuredAddress !== address) {
        peer.configuredAddress = address
        peer.raft.setAddress(address)
      }
    }
  }

  /** Sets a member's address as found by discovery. */
  found(id: NodeId, address: string): void {
    const peer = this.#peers.get(id)
    if (peer?.raft.isConnected === false) peer.raft.setAddress(address)
  }

  /** Sends what it can and drops the rest. One write for each peer and turn. */
  send(messages: readonly Message[]): void {
    for (const message of messages) {
      assert(message.type !== 'MsgSnap', 'snapshots travel as streams')
      this.#peers.get(message.to)?.raft.send(message)
    }
  }

  async call(
    to: NodeId,
    method: string,
    head: unknown,
    options: { readonly body?: Uint8Array; readonly timeoutMs?: number } = {},
  ) {
    return await this.#mustPeer(to).calls.call(method, head, options)
  }

  async upload(to: NodeId, method: string, head: unknown, body: AsyncIterable<Uint8Array>) {
    const { transfers: link } = this.#mustPeer(to)
    if (await link.connect()) return await upload({ link, what: `node ${to}` }, method, head, body)
    return await oldStreams.upload(this.#oldTarget(to), method, head, body)
  }

  async download(to: NodeId, method: string, head: unknown) {
    const { transfers: link } = this.#mustPeer(to)
    if (await link.connect()) return await download({ link, what: `node ${to}` }, method, head)
    return await oldStreams.download(this.#oldTarget(to), method, head)
  }

  /** Calls a function on a peer. Undefined if the link is not usable now. */
  invoke(to: NodeId, asker: Asker): Asked | undefined {
    return this.#peers.get(to)?.calls.ask(services.invoke, asker)
  }

  /** A peer sent `what`, which breaks the protocol: logs it, and drops the call connection. */
  reject(nodeId: NodeId, what: string): void {
    this.#peers.get(nodeId)?.calls.reject(what)
  }

  states(): readonly PeerStatus[] {
    return [...this.#peers.values()].map(({ id, raft, inbound, skewMs, hello }) => {
      const heardMs = Math.max(raft.lastHeardMs, inbound?.lastHeardMs ?? 0)
      return {
        ...{ id, address: raft.address, isConnected: raft.isConnected, rttMs: raft.rttMs, skewMs },
        lastHeardMs: heardMs === 0 ? undefined : heardMs,
        problem: raft.problem,
        dropped: raft.dropped,
        version: hello?.version,
        commandVersion: hello?.commandVersion,
      }
    })
  }

  /** Like `stop`, after pending answers are sent. */
  async close(): Promise<void> {
    this.#isStopped = true
    await this.#listener.close(closeMsMax)
    this.stop()
  }

  stop(): void {
    this.#isStopped = true
    this.#listener.stop()
    for (const peer of [...this.#peers.values()]) {
      peer.calls.stop()
      this.#remove(peer)
    }
  }

  #invoked(request: Served): void {
    const { invoke } = this.#options.handlers
    if (invoke === undefined) request.fail(new FndError('peer-method-unknown'), false)
    else invoke(request)
  }

  #mustPeer(id: NodeId): Peer {
    const peer = this.#peers.get(id)
    if (peer === undefined) throw unreachable(`node ${id}`, 'it is not a member')
    return peer
  }

  #oldTarget(id: NodeId): oldStreams.StreamTarget {
    return { self: this.#self, nodeId: id, address: this.#mustPeer(id).raft.address }
  }

  #add(id: NodeId, address: string): Peer {
    const { events, random } = this.#options
    const self = this.#self
    const onNonsense = (what: string) => events.nonsense(id, what)
    const peer: Peer = {
      ...{ id, configuredAddress: address, inbound: undefined, skewMs: undefined },
      ...{ isSkewTold: false, hello: undefined },
      raft: new RaftLink({
        ...{ self, nodeId: id, address, random },
        onUnreachable: () => events.unreachable(id),
        onUp: (hello, link) => {
          peer.hello = hello
          this.#skewSeen(peer, hello.wallMs - this.#options.wallMs())
          link.lastHeardMs = performance.now()
          this.#keepCalls(peer)
        },
        onSkew: skewMs => this.#skewSeen(peer, skewMs),
        onProblem: (reason, refusal) => {
          // If the Raft connection is dead, the peer's other connections are too.
          peer.calls.drop(reason)
          peer.transfers.drop(reason)
          events.problem(id, reason, refusal)
        },
      }),
      calls: new CallLink({
        ...{ self, nodeId: id, address: () => peer.raft.address, onNonsense },
        onReady: isReady => {
          events.takesCalls(id, isReady)
          if (!isReady) setTimeout(() => this.#keepCalls(peer), keepAfterMs)
        },
      }),
      transfers: new CallLink({
        ...{ self, nodeId: id, address: () => peer.raft.address, onNonsense },
      }),
    }
    return peer
  }

  /** Keeps the call connection open, since function calls never wait for one. */
  #keepCalls(peer: Peer): void {
    if (this.#peers.get(peer.id) !== peer || !peer.raft.isConnected) return
    peer.calls.connect().catch(() => setTimeout(() => this.#keepCalls(peer), keepAfterMs))
  }

  #remove(peer: Peer): void {
    this.#peers.delete(peer.id)
    peer.raft.stop()
    if (!this.#isStopped) this.#options.events.takesCalls(peer.id, false)
    void peer.calls.retire()
    peer.transfers.stop()
    this.#listener.destroyLinksOf(peer.id)
  }

  #skewSeen(peer: Peer, skewMs: number): void {
    peer.skewMs = skewMs
    const isLarge = Math.abs(skewMs) > skewMsWarned
    if (isLarge && !peer.isSkewTold) this.#options.events.skew(peer.id, skewMs)
    peer.isSkewTold = isLarge
  }

  #received(link: Link): void {
    const { events } = this.#options
    receive(
      {
        self: this.#self,
        admit: (nodeId, hello) => events.admit(nodeId, hello),
        onRefused: (refusal, hello, address) => events.refused(refusal, hello, address),
        onMember: (member, hello) => this.#memberCame(member, hello),
        onJoiner: (joiner, hello) => events.joiner(joiner, hello),
      },
      link,
    )
  }

  #memberCame(link: Link, hello: Hello): void {
    const { events, handlers } = this.#options
    const from = hello.nodeId
    link.peerId = from
    link.onNonsense = what => events.nonsense(from, what)
    const onBug = (error: unknown) => events.bug(error)
    // Reported first, because an unknown member becomes a peer by this event.
    events.hello(from, hello)
    const peer = this.#peers.get(from)
    if (peer !== undefined) {
      peer.hello = hello
      this.#skewSeen(peer, hello.wallMs - this.#options.wallMs())
      // The peer's own address is authoritative, and it is up: reconnect without backoff.
      peer.raft.setAddress(hello.address)
      peer.raft.wake()
    }
    if (hello.purpose === 'raft') this.#serveMessages(link, from)
    else if (hello.purpose === 'calls') {
      serveCalls({ from, calls: handlers.calls, exchanges: this.#exchanges, onBug }, link)
    } else oldStreams.serveStream({ from, handlers, onBug }, link)
  }

  #serveMessages(link: Link, from: NodeId): void {
    const peer = this.#peers.get(from)
    if (peer !== undefined) {
      // A second connection means that the first is dead, or soon will be.
      peer.inbound?.destroy()
      peer.inbound = link
    }
    link.lastHeardMs = performance.now()
    link.reader.sizeMax = messagesFrameBytesMax
    const isOwn = ({ to }: Message) => to === this.#options.nodeId
    link.end = {
      closed: () => {
        if (peer?.inbound === link) peer.inbound = undefined
      },
      frame: (kind, payload) => {
        if (kind === frameKinds.ping && payload.length === 8) {
          link.write(pongFrame(payload, this.#options.wallMs()))
          return
        }
        const decoded = kind === frameKinds.messages ? decodeMessages(payload) : undefined
        if (decoded?.ok !== true) {
          return link.reject(decoded?.fault ?? 'what nobody asked for')
        }
        const own = decoded.messages.filter(isOwn)
        if (own.length > 0) this.#options.events.messages(from, own)
      },
    }
  }
}
