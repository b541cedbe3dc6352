/**
 * The joining node's side of the join protocol. It verifies the cluster before it sends anything:
 * by the CA hash in the token or, without a token, by pinning the first CA that it sees, whose key
 * is part of the fingerprint that an operator compares. It writes nothing; the caller stores the
 * result.
 */

import { createPublicKey, X509Certificate } from 'node:crypto'
import { FndError } from '../../base/errors.ts'
import { type Address, formatAddress } from '../../base/parse/address.ts'
import * as is from '../../base/shape.ts'
import { backoffMs } from '../../base/time/backoff.ts'
import { parseRefusal } from '../link/connection.ts'
import { decodeJson, type FrameKind, frameKinds, jsonFrame } from '../link/frames.ts'
import { type Hello, parseEndpoint, parseHello, protocolMax, protocolMin } from '../link/hello.ts'
import { caHashOf, isSignedAndValid, joinFingerprint, peerNameOf } from '../link/identity.ts'
import { connectTls, type Link } from '../link/transport.ts'
import type { ClusterFiles } from './ca.ts'
import { type KeyPair, makeKeyPair } from './certificates.ts'
import {
  isJoinGrant,
  isJoinProgress,
  type JoinGrant,
  type JoinRequest,
  joinFrameBytesMax,
} from './messages.ts'
import { parseToken } from './token.ts'

export interface JoinOptions extends Omit<JoinRequest, 'publicKey'> {
  /** Peer ports of members; any will do. */
  readonly targets: readonly Address[]
  readonly wallMs: () => number
  /** Called when the step changes, for the operator's terminal. */
  readonly onProgress: (step: JoinStep) => void
  /** Timeout for reaching a leader. Waiting for approval does not count. */
  readonly timeoutMs?: number
  /** Aborts the attempt; the result rejects with its reason. */
  readonly signal?: AbortSignal
}

export type JoinStep =
  /** The attempt at one member failed; the others are tried next, and then all again. */
  | { readonly kind: 'trying'; readonly target: string; readonly reason: string }
  /** Waiting for `fnd nodes approve <fingerprint>`. */
  | { readonly kind: 'waiting'; readonly target: string; readonly fingerprint: string }

export interface JoinResult extends JoinGrant {
  /** PEM of this node's own key. */
  readonly key: string
}

/** The parts of the result that are stored in `<data>/cluster`. */
export function clusterFilesOf(result: JoinResult): ClusterFiles {
  return {
    authority: result.authority.certificate,
    authorityKey: result.authority.key,
    certificate: result.certificate,
    key: result.key,
  }
}

const timeoutMsDefault = 60_000
const connectTimeoutMs = 5000
/** Bounds of the backoff between rounds over all targets. */
const backoffMsMin = 100
const backoffMsMax = 2000
/** While approval is pending, the member sends a keepalive every second. */
const idleTimeoutMs = 15_000
const targetsMax = 32

type Outcome =
  | { readonly kind: 'granted'; readonly grant: JoinGrant }
  /** The cluster refused; a retry, or another member, would give the same result. */
  | { readonly kind: 'refused'; readonly reason: string }
  /** The target belongs to another cluster, or is not fnd. */
  | { readonly kind: 'wrong'; readonly reason: string }
  | { readonly kind: 'later'; readonly reason: string }
  | { readonly kind: 'elsewhere'; readonly address: string; readonly token: string }
  | { readonly kind: 'no-leader'; readonly addresses: readonly string[] }

const leaderless = 'the cluster has no leader at the moment'
const notFnd: Outcome = { kind: 'wrong', reason: "it does not speak fnd's peer protocol" }

/** Rejects with `join-refused` or `join-unreachable`, whose details say what to do. */
export async function joinCluster(options: JoinOptions): Promise<JoinResult> {
  return await new JoinAttempt(options).run()
}

class JoinAttempt {
  readonly #options: JoinOptions
  readonly #keys: KeyPair = makeKeyPair()
  /** Hash of the expected CA: from the token, or else the first one seen. */
  #pin: Buffer | undefined
  #token: string
  #targets: Address[]
  #deadlineMs: number
  readonly #reported = new Map<string, string>()

  constructor(options: JoinOptions) {
    this.#options = options
    this.#token = options.token.trim()
    this.#targets = [...options.targets]
    this.#deadlineMs = this.#nextDeadline()
  }

  #nextDeadline(): number {
    return performance.now() + (this.#options.timeoutMs ?? timeoutMsDefault)
  }

  async run(): Promise<JoinResult> {
    if (this.#token !== '') {
      const parsed = parseToken(this.#token)
      if (parsed === undefined)
        throw refusalError(
          'this is not a join token; run `fnd join-tokens create` on a member to get one',
        )
      this.#pin = parsed.caHash
    }
    for (let round = 1; ; round++) {
      const reasons: string[] = []
      let isEveryTargetWrong = true
      for (let at = 0; at < this.#targets.length; at++) {
        const target = this.#targets[at] as Address
        const outcome = await this.#try(target)
        if (outcome.kind === 'granted') return this.#verifyGrant(outcome.grant)
        if (outcome.kind === 'refused') throw refusalError(outcome.reason)
        if (outcome.kind !== 'wrong') isEveryTargetWrong = false
        reasons.push(`${formatAddress(target)}: ${this.#follow(outcome, at)}`)
      }
      if (isEveryTargetWrong) throw refusalError(reasons.join('; '))
      if (performance.now() > this.#deadlineMs) {
        throw new FndError('join-unreachable', { detail: reasons.join('; ') })
      }
      await this.#sleep(backoffMs(round, backoffMsMin, backoffMsMax))
    }
  }

  /** Adds the members that an outcome names to the targets; returns why this attempt failed. */
  #follow(outcome: Exclude<Outcome, { kind: 'granted' | 'refused' }>, at: number): string {
    if (outcome.kind === 'elsewhere') {
      const leader = parseEndpoint(outcome.address, 0)
      if (leader === undefined) return 'it redirected to an invalid leader address'
      if (outcome.token !== '') this.#token = outcome.token
      this.#addTarget(leader, at + 1)
      return `the leader is at ${outcome.address}`
    }
    if (outcome.kind !== 'no-leader') return outcome.reason
    for (const address of outcome.addresses) {
      const endpoint = parseEndpoint(address, 0)
      if (endpoint !== undefined) this.#addTarget(endpoint, this.#targets.length)
    }
    return leaderless
  }

  /** Inserts a new target into the current round. */
  #addTarget(endpoint: Address, at: number): void {
    const text = formatAddress(endpoint)
    const isKnown = this.#targets.some(target => formatAddress(target) === text)
    if (isKnown || this.#targets.length >= targetsMax) return
    this.#targets.splice(at, 0, endpoint)
  }

  #verifyGrant(grant: JoinGrant): JoinResult {
    const ca = new X509Certificate(grant.authority.certificate)
    const certificate = new X509Certificate(grant.certificate)
    const name = peerNameOf(certificate)
    const isOurs =
      certificate.publicKey.equals(createPublicKey(this.#keys.publicKey)) &&
      name?.clusterId === grant.clusterId &&
      name.nodeId === grant.nodeId &&
      isSignedAndValid(certificate, ca, this.#options.wallMs())
    if (!isOurs || this.#pin?.equals(caHashOf(grant.authority.certificate)) !== true) {
      throw refusalError('the certificate that the cluster issued for this node is invalid')
    }
    return { ...grant, key: this.#keys.privateKey }
  }

  async #try(target: Address): Promise<Outcome> {
    this.#options.signal?.throwIfAborted()
    const connected = await connectTls({
      ...target,
      credentials: { ca: undefined, certificate: undefined, key: undefined },
      timeoutMs: connectTimeoutMs,
      check: () => undefined,
    })
    if (!connected.ok) {
      const { reason } = connected
      this.#reportFailure(target, reason)
      return { kind: connected.isNotFnd ? 'wrong' : 'later', reason }
    }
    const outcome = await this.#exchange(connected.link, target)
    connected.link.destroy()
    if (outcome.kind === 'later' || outcome.kind === 'wrong')
      this.#reportFailure(target, outcome.reason)
    if (outcome.kind === 'no-leader') this.#reportFailure(target, leaderless)
    return outcome
  }

  /** Reports a failed attempt, unless the reason is the same as last time. */
  #reportFailure(endpoint: Address, reason: string): void {
    const target = formatAddress(endpoint)
    if (this.#reported.get(target) === reason) return
    this.#reported.set(target, reason)
    this.#options.onProgress({ kind: 'trying', target, reason })
  }

  /** Runs the join protocol on one connection. */
  #exchange(link: Link, target: Address): Promise<Outcome> {
    const { signal } = this.#options
    return new Promise((resolve, reject) => {
      const abort = () => finish({ kind: 'later', reason: 'aborted' })
      const finish = (outcome: Outcome) => {
        clearTimeout(timer)
        signal?.removeEventListener('abort', abort)
        if (signal?.aborted === true) reject(signal.reason)
        else resolve(outcome)
      }
      const onIdle = () => finish({ kind: 'later', reason: 'it stopped responding' })
      const timer = setTimeout(onIdle, idleTimeoutMs)
      signal?.addEventListener('abort', abort)
      const step = this.#frameHandler(link, target)
      link.reader.sizeMax = joinFrameBytesMax
      link.end = {
        closed: reason => {
          finish({ kind: 'later', reason: reason ?? 'it closed the connection' })
        },
        frame: (kind, payload) => {
          timer.refresh()
          const outcome = step(kind, payload)
          if (outcome !== undefined) finish(outcome)
        },
      }
      link.write(jsonFrame(frameKinds.hello, this.#hello()))
    })
  }

  /** Returns the handler of received frames, which returns an outcome or undefined to continue. */
  #frameHandler(link: Link, target: Address) {
    let isGreeted = false
    let isVerified = false
    return (kind: FrameKind, payload: Uint8Array): Outcome | undefined => {
      if (kind === frameKinds.alive) return undefined
      const value = decodeJson(payload)
      if (kind === frameKinds.refusal) {
        const reason = parseRefusal(value)?.message ?? 'it refused without a reason'
        // Until the CA is verified, the refusal could come from anyone.
        return { kind: isVerified || this.#pin === undefined ? 'refused' : 'wrong', reason }
      }
      if (kind === frameKinds.welcome && !isGreeted) {
        isGreeted = true
        // The member has already checked that the two hellos are compatible.
        return parseHello(value) === undefined ? notFnd : undefined
      }
      if (kind === frameKinds.join && isGreeted && !isVerified) {
        const problem = this.#verify(link, value)
        if (problem !== undefined) return { kind: 'wrong', reason: problem }
        isVerified = true
        link.write(jsonFrame(frameKinds.join, this.#request()))
        return undefined
      }
      if (kind === frameKinds.progress && isVerified) return this.#progress(target, value)
      if (kind === frameKinds.joined && isVerified && isJoinGrant(value)) {
        return { kind: 'granted', grant: value }
      }
      return notFnd
    }
  }

  /** Returns why the peer does not belong to the expected cluster; undefined if it is. */
  #verify(link: Link, value: unknown): string | undefined {
    const { authority } = is.fieldsOf(value)
    const pem = typeof authority === 'string' ? certificateFrom(authority) : undefined
    const certificate = link.peerCertificate
    if (pem === undefined || certificate === undefined) return 'it presented no fnd certificate'
    const { wallMs } = this.#options
    const hash = caHashOf(pem.toString())
    if (!isSignedAndValid(certificate, pem, wallMs())) {
      return 'its certificate is not signed by its own CA, or is not valid by the local clock'
    }
    this.#pin ??= hash
    if (this.#pin.equals(hash)) return undefined
    return this.#options.token === ''
      ? 'it belongs to a different cluster than the member contacted before'
      : 'it belongs to a different cluster than the join token; check the address and the token'
  }

  #progress(target: Address, value: unknown): Outcome | undefined {
    const progress = isJoinProgress(value) ? value : undefined
    if (progress?.state === 'redirect') {
      return { kind: 'elsewhere', address: progress.address, token: progress.token }
    }
    if (progress?.state === 'no-leader') {
      return { kind: 'no-leader', addresses: progress.addresses }
    }
    if (progress?.state !== 'waiting')
      return { kind: 'wrong', reason: 'it sent an unknown join state' }
    // Computed locally: the fingerprint that an operator compares must not come from the peer.
    const key = createPublicKey(this.#keys.publicKey).export({ type: 'spki', format: 'der' })
    const fingerprint = joinFingerprint(key, this.#pin ?? Buffer.alloc(0))
    this.#deadlineMs = this.#nextDeadline()
    this.#options.onProgress({ kind: 'waiting', target: formatAddress(target), fingerprint })
    return undefined
  }

  #hello(): Hello {
    const { version, commandVersion, address, wallMs } = this.#options
    return {
      purpose: 'join',
      protocolMin,
      protocolMax,
      clusterId: '',
      nodeId: 0,
      groupId: 0,
      incarnation: '',
      commandVersion,
      version,
      address,
      wallMs: Math.round(wallMs()),
    }
  }

  #request(): JoinRequest {
    const { uuid, name, apiUrl, version, commandVersion, address } = this.#options
    const { publicKey } = this.#keys
    return { uuid, name, apiUrl, version, commandVersion, address, publicKey, token: this.#token }
  }

  /** Resolves early when the attempt is aborted; the next step then throws. */
  #sleep(ms: number): Promise<void> {
    const { signal } = this.#options
    return new Promise(resolve => {
      const done = () => {
        clearTimeout(timer)
        signal?.removeEventListener('abort', done)
        resolve()
      }
      const timer = setTimeout(done, ms)
      signal?.addEventListener('abort', done)
    })
  }
}

function refusalError(detail: string): FndError {
  return new FndError('join-refused', { detail })
}

/** Returns undefined if the text is not a certificate. */
function certificateFrom(pem: string): X509Certificate | undefined {
  try {
    return new X509Certificate(pem)
  } catch (cause) {
    // The text is untrusted: any parse error means that it is not a certificate.
    if (cause instanceof Error) return undefined
    throw cause
  }
}
