/**
 * Stops the members of a cluster that `fnd recover` has replaced, before they form a majority and
 * run calls again. Old and new nodes refuse each other's hello, so they use a separate exchange:
 * one frame each way, with the proof if the other side has a certificate of an old cluster. Old
 * members probe the peers that they cannot reach, and new ones probe the old addresses.
 */

import { X509Certificate } from 'node:crypto'
import { FndError, StartError } from '../../base/errors.ts'
import { every } from '../../base/faults.ts'
import type { Logger } from '../../base/log.ts'
import { saveVolumesFirst } from '../../base/rejoin.ts'
import * as is from '../../base/shape.ts'
import { systemClock } from '../../base/time/clock.ts'
import type { Warning } from '../../model/warnings/health.ts'
import type { NodeId } from '../../raft/core/types.ts'
import type { Recovery, RecoveryProof } from '../../store/state/kinds/recoveries.ts'
import { inHead, nothing } from '../link/formats.ts'
import { decodeJson, frameKinds, jsonFrame } from '../link/frames.ts'
import { parseEndpoint } from '../link/hello.ts'
import { PeerMethod } from '../link/peer-method.ts'
import { type Credentials, connectTls, type Link } from '../link/transport.ts'
import type { PeerHandlers, Peers } from '../link/types.ts'
import { isMarkedCopy, markCopy, markSuperseded } from './markers.ts'
import { isProof, verifyProof } from './proof.ts'

export interface FenceDeps {
  readonly dataDir: string
  readonly nodeId: NodeId
  readonly credentials: () => Credentials
  readonly recoveries: () => readonly Recovery[]
  /** The addresses of `--join` while this node knows no leader. */
  readonly seeds: () => readonly string[]
  readonly peers: Pick<Peers, 'call' | 'states'> & { readonly address: string }
  readonly stop: (reason: StartError) => void
  readonly log: Logger
}

const proofMethod = new PeerMethod('recovery.proof', {
  request: inHead(is.nullable(isProof)),
  response: nothing(),
})
const everyMs = 1000
const timeoutMs = 2000
/** Old addresses are eventually reassigned. Old members can still probe after this time. */
const probeForMs = 30 * 86_400_000
const copyWarningTtlMs = 10_000

export class Fence implements Disposable {
  readonly #deps: FenceDeps
  readonly #timer = every(systemClock, 'probing former members', everyMs, () => this.#probeAll())
  readonly #probing = new Set<string>()
  #copy: { readonly proof: RecoveryProof; readonly seenMs: number } | undefined
  #isHandlingProof = false
  #isDisposed = false

  constructor(deps: FenceDeps) {
    this.#deps = deps
    this.#probeAll()
  }

  [Symbol.dispose](): void {
    this.#timer[Symbol.dispose]()
    this.#isDisposed = true
  }

  handlers(): Partial<PeerHandlers> {
    const recovery: NonNullable<PeerHandlers['recovery']> = (link, payload) => {
      this.#send(link)
      link.close()
      void this.#handleProof(decodeJson(payload))
    }
    return { recovery, calls: proofMethod.serve(proof => void this.#handleProof(proof)) }
  }

  problems(): Warning[] {
    if (this.#copy === undefined || performance.now() - this.#copy.seenMs > copyWarningTtlMs)
      return []
    const { nodeId } = this.#copy.proof
    return [
      {
        code: 'recovered-copy',
        message: `a cluster recovered from a copy of node ${nodeId} runs beside this cluster`,
        hint: 'both run queued calls and schedules, so stop one; for drills use fnd restore --paused',
      },
    ]
  }

  #probeAll(): void {
    const { peers, recoveries, seeds } = this.#deps
    const members = peers.states()
    const recent = recoveries().filter(({ proof }) => Date.now() - proof.atMs < probeForMs)
    const addresses = new Set([
      ...members.map(({ address }) => address),
      ...recent.flatMap(recovery => recovery.addresses),
      ...seeds(),
    ])
    addresses.delete(peers.address)
    for (const { address, isConnected } of members) if (isConnected) addresses.delete(address)
    for (const address of addresses) if (!this.#probing.has(address)) void this.#probe(address)
  }

  async #probe(address: string): Promise<void> {
    const endpoint = parseEndpoint(address, 0)
    if (endpoint === undefined) return
    this.#probing.add(address)
    const credentials = this.#deps.credentials()
    const check = () => undefined
    const connected = await connectTls({ ...endpoint, credentials, timeoutMs, check })
    this.#probing.delete(address)
    if (!connected.ok) return
    const { link } = connected
    const timer = setTimeout(() => link.destroy(), timeoutMs)
    link.end = {
      closed: () => clearTimeout(timer),
      frame: (kind, payload) => {
        if (kind === frameKinds.recovery) void this.#handleProof(decodeJson(payload))
        link.destroy()
      },
    }
    this.#send(link)
  }

  /** The certificate may have expired: its node can have been off for months. */
  #send(link: Link): void {
    if (this.#isDisposed || !link.isOpen) return
    const certificate = link.peerCertificate
    const isIssuer = ({ authority }: Recovery) =>
      certificate?.verify(new X509Certificate(authority).publicKey) === true
    link.write(
      jsonFrame(frameKinds.recovery, this.#deps.recoveries().find(isIssuer)?.proof ?? null),
    )
  }

  async #handleProof(value: unknown): Promise<void> {
    const { credentials, dataDir } = this.#deps
    if (this.#isHandlingProof || this.#isDisposed) return
    const proof = verifyProof(value, credentials().ca ?? '')
    if (proof === undefined) return
    this.#isHandlingProof = true
    const isKnownCopy = isMarkedCopy(dataDir, proof)
    if (!isKnownCopy && !(await this.#isRunning(proof.nodeId))) return this.#stop(proof)
    if (!isKnownCopy) await this.#record(markCopy(dataDir, proof))
    this.#copy = { proof, seenMs: performance.now() }
    this.#isHandlingProof = false
  }

  /** If the recovered node still runs in this cluster, a copy of it was recovered, as a drill. */
  async #isRunning(id: NodeId): Promise<boolean> {
    return id === this.#deps.nodeId || this.#call(id, null)
  }

  async #stop(proof: RecoveryProof): Promise<void> {
    const { dataDir, nodeId, peers, stop } = this.#deps
    const reason =
      `Node ${nodeId} belongs to a cluster that was replaced: fnd recover made a new cluster ` +
      `from node ${proof.nodeId} at ${new Date(proof.atMs).toISOString()}. This node would run ` +
      'queued calls and schedules a second time, so it stays stopped. To rejoin, empty its data ' +
      `directory (${dataDir}), run \`fnd join-tokens create\` on the recovered cluster, and ` +
      `start this node with the --join line that it prints. ${saveVolumesFirst}`
    for (const { id, isConnected } of peers.states()) if (isConnected) void this.#call(id, proof)
    await this.#record(markSuperseded(dataDir, reason))
    stop(new StartError(reason))
  }

  /** Returns whether the peer responded. */
  async #call(to: NodeId, proof: RecoveryProof | null): Promise<boolean> {
    try {
      await proofMethod.call(this.#deps.peers, to, proof, timeoutMs)
      return true
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      return error.code === 'peer-method-unknown'
    }
  }

  async #record(writing: Promise<void>): Promise<void> {
    await writing.catch(err => this.#deps.log.error({ err }, 'failed to record a recovery'))
  }
}
