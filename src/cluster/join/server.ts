/**
 * The member's side of the join protocol. A node with a valid token, or a trusted local process, is
 * admitted at once. Others wait in a bounded list, for as long as their connections last, until an
 * operator approves their fingerprint. Only the leader admits nodes; other members redirect to it.
 */

import { createPublicKey } from 'node:crypto'
import { assert, FndError } from '../../base/errors.ts'
import { every } from '../../base/faults.ts'
import { systemClock } from '../../base/time/clock.ts'
import type { NodeId } from '../../raft/core/types.ts'
import { fndErrorOf } from '../link/failure.ts'
import { decodeJson, frameKinds, jsonFrame, makeFrame } from '../link/frames.ts'
import { type Hello, isSameMachine, type Refusal } from '../link/hello.ts'
import { caHashOf, joinFingerprint } from '../link/identity.ts'
import type { Link } from '../link/transport.ts'
import type { PendingJoin } from '../members/control.ts'
import type { ClusterCa } from './ca.ts'
import { isTrustedLocalProcess } from './local-process.ts'
import {
  type JoinGrant,
  type JoinProgress,
  type JoinRequest,
  joinFrameBytesMax,
  validateJoinRequest,
} from './messages.ts'
import { mintToken, type TokenFacts, validateJoinToken } from './token.ts'

const pendingMax = 64
/** A limit per address, so that one machine cannot fill the list. */
const pendingPerAddressMax = 8
const pendingTtlMsDefault = 60 * 60 * 1000

/** Interval of keepalives to pending nodes, and of checks for a change of leader. */
const tickMs = 1000

/** Lifetime of the token that an authenticated node gets with its redirect to the leader. */
const redirectTokenTtlMs = 5 * 60 * 1000

/** The leader, as far as this node knows. */
export type KnownLeader =
  | { readonly kind: 'self' }
  | { readonly kind: 'other'; readonly address: string }
  | { readonly kind: 'none' }

export interface JoinServerOptions {
  readonly clusterId: string
  readonly ca: ClusterCa
  readonly wallMs: () => number
  readonly leader: () => KnownLeader
  /** Peer addresses of the members. */
  readonly addresses: () => readonly string[]
  /** Looks a token up in this node's state. */
  readonly factsOf: (token: string) => TokenFacts
  /** Resolves with whether this node now knows every acknowledged change. */
  readonly catchUp: () => Promise<boolean>
  /**
   * Commits `node.join`; the same uuid gets the same id again. An `FndError` refuses the node with
   * its message or, if it is retryable, makes the node try again.
   */
  readonly propose: (
    request: JoinRequest,
    token: TokenFacts | undefined,
  ) => Promise<{ readonly nodeId: NodeId; readonly nodes: readonly unknown[] }>
  /** `secretsKey`: the bytes of `secrets.key`, undefined when there is none. */
  readonly secrets: () => Promise<{
    readonly adminToken: string
    readonly secretsKey: Uint8Array | undefined
  }>
  /** For the log: a node waits for approval. */
  readonly onPending: (pending: PendingJoin) => void
  readonly onBug: (error: unknown) => void
  readonly pendingTtlMs?: number
}

interface PendingConnection extends PendingJoin {
  readonly link: Link
  readonly request: JoinRequest
  readonly startedMs: number
}

export class JoinServer {
  readonly #options: JoinServerOptions
  readonly #waiting = new Map<string, PendingConnection>()
  #timer: Disposable | undefined

  constructor(options: JoinServerOptions) {
    this.#options = options
  }

  /** Oldest first. */
  pending(): readonly PendingJoin[] {
    return [...this.#waiting.values()].map(waiting => {
      const { fingerprint, name, address, remoteAddress, apiUrl, version, sinceMs } = waiting
      return { fingerprint, name, address, remoteAddress, apiUrl, version, sinceMs }
    })
  }

  /** Admits a pending node, and resolves with its id. Throws `join-not-found`. */
  async approve(fingerprint: string): Promise<NodeId> {
    const waiting = this.#requirePending(fingerprint)
    this.#forget(waiting)
    return await this.#grant(waiting.link, waiting.request)
  }

  /** Refuses a pending node. Throws `join-not-found`. */
  refuse(fingerprint: string): void {
    const waiting = this.#requirePending(fingerprint)
    this.#forget(waiting)
    refuse(waiting.link, 'not-member', 'An operator rejected the join request.')
  }

  stop(): void {
    for (const waiting of [...this.#waiting.values()]) {
      this.#forget(waiting)
      waiting.link.destroy()
    }
  }

  /** Takes over a link after the hellos (`PeerEvents.joiner`). The handshake timeout still runs. */
  serve(link: Link, hello: Hello): void {
    const { ca } = this.#options
    link.reader.sizeMax = joinFrameBytesMax
    link.end = {
      closed: () => undefined,
      frame: (kind, payload) => {
        link.end = {
          frame: () => link.destroy('it sent a second join request'),
          closed: () => undefined,
        }
        const request = decodeJson(payload)
        const problem =
          kind === frameKinds.join
            ? validateJoinRequest(request)
            : 'the frame is not a join request'
        if (problem !== undefined)
          return refuse(link, 'malformed', `The join request is invalid: ${problem}.`)
        // Use the address from the hello, since that is the one that was validated.
        const checked = { ...(request as JoinRequest), address: hello.address }
        void this.#decide(link, checked).catch(this.#options.onBug)
      },
    }
    link.write(jsonFrame(frameKinds.join, { authority: ca.pair.certificate }))
  }

  async #decide(link: Link, request: JoinRequest): Promise<void> {
    const { ca, wallMs, leader, addresses, factsOf } = this.#options
    if (!isValidKey(request.publicKey))
      return refuse(link, 'malformed', 'The public key is not a P-256 key.')
    const hasToken = request.token !== ''
    const facts = hasToken ? await this.#checkToken(link, request.token) : undefined
    if (hasToken && facts === undefined) return
    const isAuthenticated = hasToken || (isSameMachine(link) && (await isTrustedLocalProcess(link)))
    if (!link.isOpen) return
    const lead = leader()
    if (lead.kind === 'other') {
      // A node that has a token keeps it: another in exchange would survive its revocation.
      const mint = () => mintToken(ca.pair, wallMs() + redirectTokenTtlMs, factsOf('').epoch)
      const token = isAuthenticated && !hasToken ? mint() : ''
      return sendProgress(link, { state: 'redirect', address: lead.address, token }, true)
    }
    if (lead.kind === 'none') {
      return sendProgress(link, { state: 'no-leader', addresses: addresses() }, true)
    }
    if (!isAuthenticated) return this.#wait(link, request)
    await this.#grant(link, request, facts).catch(error => {
      // The joiner has received the refusal already.
      assert(error instanceof FndError, 'a failed join must be an FndError')
    })
  }

  /** Resolves with undefined, after responding to the node, unless the token is valid. */
  async #checkToken(link: Link, token: string): Promise<TokenFacts | undefined> {
    const { ca, wallMs, addresses, factsOf, catchUp } = this.#options
    const check = () => {
      const facts = factsOf(token)
      return { facts, problem: validateJoinToken(ca.pair, token, wallMs(), facts) }
    }
    const first = check()
    if (first.problem === undefined) return first.facts
    // Only a token of this cluster that has not expired can be newer than this node's state.
    const mayBeNew = !validateJoinToken(ca.pair, token, wallMs(), { epoch: 0, tokenId: '' })
    const isKnown = !mayBeNew || (await catchUp())
    if (!link.isOpen) return undefined
    const { facts, problem } = check()
    if (problem === undefined) return facts
    if (isKnown) refuse(link, 'not-member', problem)
    else sendProgress(link, { state: 'no-leader', addresses: addresses() }, true)
    return undefined
  }

  #wait(link: Link, request: JoinRequest): void {
    const { ca, wallMs, onPending } = this.#options
    const key = createPublicKey(request.publicKey).export({ type: 'spki', format: 'der' })
    const fingerprint = joinFingerprint(key, caHashOf(ca.pair.certificate))
    // If the same node connects again, its earlier connection is dead.
    const earlier = this.#waiting.get(fingerprint)
    if (earlier !== undefined) this.#forget(earlier)
    earlier?.link.destroy()
    const { remoteAddress } = link
    const isFrom = (waiting: PendingConnection) => waiting.remoteAddress === remoteAddress
    const sameAddress = [...this.#waiting.values()].filter(isFrom).length
    if (this.#waiting.size >= pendingMax || sameAddress >= pendingPerAddressMax) {
      const error = new FndError('join-overload')
      return refuse(
        link,
        'not-member',
        `${error.message}. Use a token from \`fnd join-tokens create\`.`,
      )
    }
    const { name, address, apiUrl, version } = request
    const waiting: PendingConnection = {
      fingerprint,
      name,
      address,
      remoteAddress,
      apiUrl,
      version,
      sinceMs: wallMs(),
      link,
      request,
      startedMs: performance.now(),
    }
    this.#waiting.set(fingerprint, waiting)
    link.markIdentified()
    link.end = {
      frame: () => link.destroy('it sent a second join request'),
      closed: () => this.#forget(waiting),
    }
    this.#timer ??= every(systemClock, 'admitting nodes', tickMs, () => this.#tick())
    sendProgress(link, { state: 'waiting', fingerprint }, false)
    onPending(waiting)
  }

  /** Sends keepalives to pending nodes, and redirects them when another node leads. */
  #tick(): void {
    const { leader, addresses, pendingTtlMs = pendingTtlMsDefault } = this.#options
    const lead = leader()
    for (const waiting of [...this.#waiting.values()]) {
      const { link } = waiting
      if (lead.kind === 'self' && performance.now() - waiting.startedMs < pendingTtlMs) {
        link.write(makeFrame(frameKinds.alive))
        continue
      }
      this.#forget(waiting)
      if (lead.kind === 'other') {
        sendProgress(link, { state: 'redirect', address: lead.address, token: '' }, true)
      } else if (lead.kind === 'none') {
        sendProgress(link, { state: 'no-leader', addresses: addresses() }, true)
      } else {
        refuse(link, 'not-member', 'The join request was not approved in time. Restart the node.')
      }
    }
  }

  /** If the proposal fails, notifies the joining node and rethrows. */
  async #grant(link: Link, request: JoinRequest, token?: TokenFacts): Promise<NodeId> {
    const { ca, clusterId, propose, secrets, onBug } = this.#options
    link.markIdentified()
    try {
      // This creates keys that were never used, which a node may do only while it is alone.
      await secrets()
      const { nodeId, nodes } = await propose(request, token)
      const certificate = await ca.issue(nodeId, request.publicKey)
      const { adminToken, secretsKey } = await secrets()
      const grant: JoinGrant = {
        clusterId,
        nodeId,
        certificate,
        adminToken,
        nodes,
        authority: ca.pair,
        secretsKey: secretsKey === undefined ? '' : Buffer.from(secretsKey).toString('base64'),
      }
      link.write(jsonFrame(frameKinds.joined, grant))
      link.close()
      return nodeId
    } catch (cause) {
      const error = fndErrorOf(cause, onBug)
      if (error.retryAfterS === undefined && error.status !== 503) {
        // The joining node adds the "refused" prefix itself.
        const hasOwnPrefix = error.code === 'join-refused' && error.detail !== undefined
        refuse(link, 'not-member', `${hasOwnPrefix ? error.detail : error.message}.`)
      } else {
        sendProgress(link, { state: 'no-leader', addresses: this.#options.addresses() }, true)
      }
      throw error
    }
  }

  #requirePending(fingerprint: string): PendingConnection {
    const waiting = this.#waiting.get(fingerprint.trim().toLowerCase())
    if (waiting === undefined) throw new FndError('join-not-found', { detail: fingerprint })
    return waiting
  }

  #forget(waiting: PendingConnection): void {
    if (this.#waiting.get(waiting.fingerprint) === waiting) {
      this.#waiting.delete(waiting.fingerprint)
    }
    if (this.#waiting.size > 0) return
    this.#timer?.[Symbol.dispose]()
    this.#timer = undefined
  }
}

function sendProgress(link: Link, progress: JoinProgress, isLast: boolean): void {
  link.write(jsonFrame(frameKinds.progress, progress))
  if (isLast) link.close()
}

function refuse(link: Link, code: Refusal['code'], message: string): void {
  link.write(jsonFrame(frameKinds.refusal, { code, message }))
  link.close()
}

/** Whether this is an ECDSA key on P-256, as all nodes use. */
function isValidKey(publicKey: string): boolean {
  try {
    return createPublicKey(publicKey).asymmetricKeyDetails?.namedCurve === 'prime256v1'
  } catch (cause) {
    // The text is untrusted: any parse error means that it is not a key.
    if (cause instanceof Error) return false
    throw cause
  }
}
