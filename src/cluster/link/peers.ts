/**
 * This node's connections to its peers. One listener serves members and joining nodes. Each peer
 * has three connections, so that nothing urgent waits behind bulk data: for Raft's messages, for
 * calls, and for large transfers. Redis and private ports open their own.
 */

import { assert } from '../../base/errors.ts'
import type { Message, NodeId } from '../../raft/core/types.ts'
import { decodeMessages } from '../../raft/wire.ts'
import { Channels } from './channels.ts'
import { acceptLink, type LocalNode, unreachable } from './connection.ts'
import { CallLink, serveCalls } from './exchanges/calls.ts'
import { services } from './exchanges/exchange-frames.ts'
import type { IncomingRequest, IncomingRequestHandler } from './exchanges/requests-in.ts'
import type { PeerRequest, PendingRequest } from './exchanges/requests-out.ts'
import { frameKinds } from './frames.ts'
import { noHandlerError } from './handlers.ts'
import { type Hello, protocolMax, protocolMin, type Refusal } from './hello.ts'
import type { WipeNotice } from './notice.ts'
import { PortLinks } from './port-links.ts'
import { pongFrame, RaftLink } from './raft-link.ts'
import { download, transferHandlers, upload } from './transfers.ts'
import { type Credentials, type Link, PeerListener } from './transport.ts'
import type { PeerHandlers, PeerState, Peers } from './types.ts'

/** Size limit of a frame of Raft messages: a batch and its kind. */
const messagesFrameBytesMax = 17 * 1024 * 1024

/** Clocks of members that differ by more are reported: certificates and tokens depend on them. */
const skewMsWarned = 5000

const closeMsMax = 500

/** Delay before a lost or failed connection is retried. */
const reconnectMs = 200

export interface PeersOptions
  extends Omit<Hello, 'purpose' | 'protocolMin' | 'protocolMax' | 'address' | 'wallMs'> {
  readonly credentials: Credentials
  /** Where the peer port listens. Port 0: any. */
  readonly host: string
  readonly port: number
  /** Returns the `host:port` at which peers reach this node, given the bound port. */
  readonly advertise: (port: number) => string
  readonly wallMs: () => number
  /** Uniform in [0, 1). */
  readonly random: () => number
  readonly handlers: PeerHandlers
  readonly events: PeerEvents
}

/** Events for the rest of the node. Never called synchronously from a method of `Peers`. */
export interface PeerEvents {
  /** Messages received from `from`, which may have forwarded them. The array may be kept. */
  messages(from: NodeId, messages: Message[]): void
  /** A message to this peer was lost, or connecting to it failed. */
  unreachable(nodeId: NodeId): void
  /**
   * Refuses a node that was removed. An unknown node is admitted, since a member that is behind
   * must listen to a newer leader to learn of it.
   */
  admit(nodeId: NodeId, hello: Hello): Refusal | undefined
  /** A member sent a hello. It may be unknown to `setMembers` so far, or have a new address. */
  hello(nodeId: NodeId, hello: Hello): void
  /** For the log: why there is no connection to a peer. Called when the reason changes. */
  problem(nodeId: NodeId, reason: string, refusal: Refusal | undefined): void
  /** For the log: a node was refused. */
  refused(refusal: Refusal, hello: Hello, remoteAddress: string): void
  /** Another cluster says that it expects one of its members at this node's address. */
  notice?(notice: WipeNotice): void
  /** Called when a peer becomes reachable for function calls, or stops being so. */
  takesCalls(nodeId: NodeId, isReady: boolean): void
  /** For the log: a member broke the protocol, and its connection was closed. */
  protocolError(nodeId: NodeId, what: string): void
  /** For the log: clocks differ. Called once until they agree again. */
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
  /** The first node of a different cluster responds at its address. */
  readonly mayBeWiped?: boolean
  /** Messages to it that were not sent, since the start. */
  readonly dropped: number
  /** As of its last hello in either direction. */
  readonly version: string | undefined
  readonly commandVersion: number | undefined
}

interface Peer {
  readonly id: NodeId
  /** The address from the last `setMembers`. A hello may have given a newer one. */
  configuredAddress: string
  readonly raft: RaftLink
  readonly calls: CallLink
  readonly transfers: CallLink
  /** The connection on which the peer sends its Raft messages. */
  inbound: Link | undefined
  skewMs: number | undefined
  isSkewReported: boolean
  hello: Hello | undefined
  /** The hello of the process that `raft` last connected to. */
  welcome: Hello | undefined
}

export class ClusterPeers implements Peers {
  readonly #options: PeersOptions
  readonly #self: LocalNode
  readonly #peers = new Map<NodeId, Peer>()
  readonly #listener: PeerListener
  /** Handlers by service. */
  readonly #exchanges: ReadonlyMap<number, IncomingRequestHandler>
  #credentials: Credentials
  #isStopped = false
  /** Where others reach this node. */
  readonly address: string
  readonly channels: Channels
  readonly portLinks: PortLinks

  /** Starts listening at once. Throws if that fails, for example when the port is in use. */
  constructor(options: PeersOptions) {
    this.#options = options
    this.#credentials = options.credentials
    const { clusterId, nodeId, groupId, incarnation, commandVersion, version } = options
    this.#self = {
      hello: () => ({
        protocolMin,
        protocolMax,
        clusterId,
        nodeId,
        groupId,
        incarnation,
        starts: options.starts,
        commandVersion,
        version,
        address: this.address,
      }),
      credentials: () => this.#credentials,
      wallMs: options.wallMs,
    }
    this.channels = new Channels(this.#self, id => this.#peers.get(id)?.raft.address)
    this.portLinks = new PortLinks(this.#self, id => this.#peers.get(id)?.raft.address)
    this.#exchanges = new Map([
      [services.invoke, request => this.#onInvoke(request)],
      ...transferHandlers(options.handlers, error => options.events.bug(error)),
    ])
    const { host, port, credentials } = options
    const onLink = (link: Link) => this.#onInboundLink(link)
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

  /** Sets the complete member list, which may include this node. */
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
    return await this.#requirePeer(to).calls.call(method, head, options)
  }

  async upload(to: NodeId, method: string, head: unknown, body: AsyncIterable<Uint8Array>) {
    const { transfers: link } = this.#requirePeer(to)
    await link.connect()
    return await upload({ link, peerName: `node ${to}` }, method, head, body)
  }

  async download(to: NodeId, method: string, head: unknown) {
    const { transfers: link } = this.#requirePeer(to)
    await link.connect()
    return await download({ link, peerName: `node ${to}` }, method, head)
  }

  /** Calls a function on a peer. Undefined if the link is not usable now. */
  invoke(to: NodeId, request: PeerRequest): PendingRequest | undefined {
    return this.#peers.get(to)?.calls.request(services.invoke, request)
  }

  /** Logs a peer's protocol violation, and closes the call connection to it. */
  reject(nodeId: NodeId, what: string): void {
    this.#peers.get(nodeId)?.calls.reject(what)
  }

  /** The process to which Raft's messages for a peer go, and when it last responded to a ping. */
  processOf(id: NodeId): { readonly hello: Hello; readonly receivedMs: number } | undefined {
    const peer = this.#peers.get(id)
    if (peer?.welcome === undefined || !peer.raft.isConnected) return undefined
    return { hello: peer.welcome, receivedMs: peer.raft.lastReceivedMs }
  }

  states(): readonly PeerStatus[] {
    return [...this.#peers.values()].map(({ id, raft, inbound, skewMs, hello }): PeerStatus => {
      const receivedMs = Math.max(raft.lastReceivedMs, inbound?.lastReceivedMs ?? 0)
      return {
        id,
        address: raft.address,
        isConnected: raft.isConnected,
        rttMs: raft.rttMs,
        skewMs,
        lastReceivedMs: receivedMs === 0 ? undefined : receivedMs,
        problem: raft.problem,
        mayBeWiped: raft.mayBeWiped,
        dropped: raft.dropped,
        version: hello?.version,
        commandVersion: hello?.commandVersion,
      }
    })
  }

  /** Like `stop`, after pending responses are sent. */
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

  #onInvoke(request: IncomingRequest): void {
    const { handlers } = this.#options
    const { invoke } = handlers
    if (invoke === undefined) request.fail(noHandlerError(handlers, 'invoke'), false)
    else invoke(request)
  }

  #requirePeer(id: NodeId): Peer {
    const peer = this.#peers.get(id)
    if (peer === undefined) throw unreachable(`node ${id}`, 'it is not a member')
    return peer
  }

  #add(id: NodeId, address: string): Peer {
    const { events, random } = this.#options
    const self = this.#self
    const onProtocolError = (what: string) => events.protocolError(id, what)
    const peer: Peer = {
      id,
      configuredAddress: address,
      inbound: undefined,
      skewMs: undefined,
      isSkewReported: false,
      hello: undefined,
      welcome: undefined,
      raft: new RaftLink({
        self,
        nodeId: id,
        address,
        random,
        onUnreachable: () => events.unreachable(id),
        onUp: (hello, link) => {
          peer.hello = hello
          peer.welcome = hello
          this.#recordSkew(peer, hello.wallMs - this.#options.wallMs())
          link.lastReceivedMs = performance.now()
          this.#keepCallLinkOpen(peer)
        },
        onSkew: skewMs => this.#recordSkew(peer, skewMs),
        otherReceivedMs: () => peer.calls.lastReceivedMs,
        onProblem: (reason, refusal, isPeerAlive) => {
          // If the Raft connection is dead, the peer's other connections probably are too.
          if (!isPeerAlive) peer.calls.drop(reason)
          if (!isPeerAlive) this.portLinks.drop(id)
          peer.transfers.drop(reason)
          this.channels.drop(id)
          events.problem(id, reason, refusal)
        },
      }),
      calls: new CallLink({
        self,
        nodeId: id,
        address: () => peer.raft.address,
        onProtocolError,
        onReady: isReady => {
          events.takesCalls(id, isReady)
          if (!isReady) setTimeout(() => this.#keepCallLinkOpen(peer), reconnectMs)
        },
      }),
      transfers: new CallLink({
        self,
        nodeId: id,
        address: () => peer.raft.address,
        onProtocolError,
      }),
    }
    return peer
  }

  /** Keeps the call connection open, since function calls never wait for one. */
  #keepCallLinkOpen(peer: Peer): void {
    if (this.#peers.get(peer.id) !== peer || !peer.raft.isConnected) return
    peer.calls.connect().catch(() => setTimeout(() => this.#keepCallLinkOpen(peer), reconnectMs))
  }

  #remove(peer: Peer): void {
    this.#peers.delete(peer.id)
    peer.raft.stop()
    if (!this.#isStopped) this.#options.events.takesCalls(peer.id, false)
    void peer.calls.retire()
    peer.transfers.stop()
    this.channels.drop(peer.id)
    this.portLinks.drop(peer.id)
    this.#listener.destroyLinksOf(peer.id)
  }

  #recordSkew(peer: Peer, skewMs: number): void {
    peer.skewMs = skewMs
    const isLarge = Math.abs(skewMs) > skewMsWarned
    if (isLarge && !peer.isSkewReported) this.#options.events.skew(peer.id, skewMs)
    peer.isSkewReported = isLarge
  }

  #onInboundLink(link: Link): void {
    const { events } = this.#options
    acceptLink(
      {
        self: this.#self,
        admit: (nodeId, hello) => events.admit(nodeId, hello),
        onRefused: (refusal, hello, address) => events.refused(refusal, hello, address),
        onNotice: notice => events.notice?.(notice),
        onMember: (member, hello) => this.#onMemberConnected(member, hello),
        onJoiner: (joiner, hello) => events.joiner(joiner, hello),
        onRecovery: (other, payload) => this.#options.handlers.recovery?.(other, payload),
      },
      link,
    )
  }

  #onMemberConnected(link: Link, hello: Hello): void {
    const { events, handlers } = this.#options
    const from = hello.nodeId
    link.peerId = from
    link.onProtocolError = what => events.protocolError(from, what)
    const onBug = (error: unknown) => events.bug(error)
    // Reported first, because an unknown member becomes a peer by this event.
    events.hello(from, hello)
    const peer = this.#peers.get(from)
    if (peer !== undefined) {
      peer.hello = hello
      this.#recordSkew(peer, hello.wallMs - this.#options.wallMs())
      // The peer's own address is authoritative, and it is up: reconnect without backoff.
      peer.raft.setAddress(hello.address)
      peer.raft.wake()
    }
    if (hello.purpose === 'raft') this.#serveMessages(link, from)
    else if (hello.purpose === 'redis') this.channels.serve(link, from)
    else if (hello.purpose === 'ports') this.portLinks.serve(link, from)
    else serveCalls({ from, handlers, exchanges: this.#exchanges, onBug }, link)
  }

  #serveMessages(link: Link, from: NodeId): void {
    const peer = this.#peers.get(from)
    if (peer !== undefined) {
      // A second connection means that the first is dead, or soon will be.
      peer.inbound?.destroy()
      peer.inbound = link
    }
    link.lastReceivedMs = performance.now()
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
          return link.reject(decoded?.error ?? 'an unexpected frame')
        }
        const own = decoded.messages.filter(isOwn)
        if (own.length > 0) this.#options.events.messages(from, own)
      },
    }
  }
}
