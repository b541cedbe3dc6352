/** A peer's identity, as stated in its certificate and signed by the cluster's CA. */
import { createHash, X509Certificate } from 'node:crypto'
import type { NodeId } from '../../raft/core/types.ts'

export interface PeerName {
  readonly clusterId: string
  readonly nodeId: NodeId
}

/**
 * The DNS name in every node's certificate, which clients send as SNI. Nodes have no DNS names of
 * their own; a node's identity is the URI in its certificate.
 */
export const tlsName = 'peer.fnd.internal'

/** Cluster ids are part of URIs and certificate names. */
export const clusterIdPattern = /^[A-Za-z0-9_-]{1,64}$/

export function nodeUri({ clusterId, nodeId }: PeerName): string {
  return `fnd://${clusterId}/${nodeId}`
}

/** The one URI of a node's certificate. Undefined when it names no node. */
export function peerNameOf(certificate: X509Certificate): PeerName | undefined {
  const names = certificate.subjectAltName?.split(', ') ?? []
  const uris = names.filter(name => name.startsWith('URI:'))
  const match = /^URI:fnd:\/\/([A-Za-z0-9_-]{1,64})\/([1-9]\d{0,15})$/.exec(uris[0] ?? '')
  const [, clusterId, id] = match ?? []
  if (uris.length !== 1 || clusterId === undefined) return undefined
  const nodeId = Number(id)
  return Number.isSafeInteger(nodeId) ? { clusterId, nodeId } : undefined
}

/** SHA-256 of the CA's public key (SubjectPublicKeyInfo): what a join token pins. */
export function caHashOf(certificate: string): Buffer {
  const { publicKey } = new X509Certificate(certificate)
  return hashOf(publicKey.export({ type: 'spki', format: 'der' }))
}

/** Whether `certificate` was signed by this CA, and both are valid at `nowMs`. */
export function isSignedAndValid(
  certificate: X509Certificate,
  ca: X509Certificate,
  nowMs: number,
): boolean {
  return (
    ca.ca &&
    certificate.checkIssued(ca) &&
    certificate.verify(ca.publicKey) &&
    isValidAt(certificate, nowMs) &&
    isValidAt(ca, nowMs)
  )
}

export function isValidAt(certificate: X509Certificate, nowMs: number): boolean {
  const from = Date.parse(certificate.validFrom)
  return from <= nowMs && nowMs < Date.parse(certificate.validTo)
}

/**
 * The fingerprint that an operator compares when a node joins without a token: 80 bits over the
 * joiner's public key and the CA that it sees, so that a man in the middle cannot show both
 * sides the same.
 */
export function joinFingerprint(publicKeyDer: Uint8Array, ca: Uint8Array): string {
  const hash = createHash('sha256').update('fnd join\0').update(ca).update(publicKeyDer)
  return hash.digest('hex').slice(0, 20).match(/.{4}/g)?.join('-') ?? ''
}

function hashOf(bytes: Uint8Array): Buffer {
  return createHash('sha256').update(bytes).digest()
}
