/** The interfaces for calling peers, and for handling their calls. */
import type { NodeId } from '../../raft/core/types.ts'
import type { IncomingRequest } from './exchanges/requests-in.ts'
import type { Link } from './transport.ts'

export interface PeerCall {
  readonly from: NodeId
  readonly method: string
  /** Small and JSON-encoded; bulk data goes into `body`. */
  readonly head: unknown
}

export interface PeerState {
  readonly id: NodeId
  readonly address: string
  readonly isConnected: boolean
  /** Round trip of the last ping, undefined before the first. */
  readonly rttMs: number | undefined
  /** When the last byte arrived, on the monotonic clock; undefined if never. */
  readonly lastReceivedMs: number | undefined
  /** The peer's wall clock minus this node's, as of the last hello or ping. */
  readonly skewMs: number | undefined
}

/** Everything travels over mutual TLS. All reject with `FndError`. */
export interface Peers {
  /**
   * Rejects with `peer-unreachable` if the request was not sent, so that a retry is safe, and with
   * `peer-outcome-unknown` if it was sent but no response came in time. An `FndError` that the
   * handler threw arrives with the same code and detail.
   */
  call(
    to: NodeId,
    method: string,
    head: unknown,
    options?: { readonly body?: Uint8Array; readonly timeoutMs?: number },
  ): Promise<{ readonly head: unknown; readonly body: Uint8Array }>
  /** Streams a body of any size to a peer. Resolves with the handler's response. */
  upload(
    to: NodeId,
    method: string,
    head: unknown,
    body: AsyncIterable<Uint8Array>,
  ): Promise<unknown>
  /** Streams a body from a peer; resolves when it begins. Iterating throws if it is interrupted. */
  download(
    to: NodeId,
    method: string,
    head: unknown,
  ): Promise<{ readonly head: unknown; readonly body: AsyncIterable<Uint8Array> }>
  states(): readonly PeerState[]
}

export interface PeerHandlers {
  /** The node has not registered all of its handlers yet. */
  readonly isStarting?: boolean
  /** Handles a function call forwarded by another node. */
  invoke?: (request: IncomingRequest) => void
  /** Handles a connection, from anyone, that began with a `recovery` frame. */
  recovery?: (link: Link, payload: Uint8Array) => void
  readonly calls: Readonly<
    Record<
      string,
      (
        call: PeerCall,
        body: Uint8Array,
      ) => Promise<{ readonly head: unknown; readonly body?: Uint8Array }>
    >
  >
  readonly uploads: Readonly<
    Record<string, (call: PeerCall, body: AsyncIterable<Uint8Array>) => Promise<unknown>>
  >
  readonly downloads: Readonly<
    Record<
      string,
      (
        call: PeerCall,
      ) => Promise<{ readonly head: unknown; readonly body: AsyncIterable<Uint8Array> }>
    >
  >
}
