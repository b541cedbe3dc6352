/**
 * The proof that a cluster was replaced by `fnd recover`. Only a member's data directory has the
 * key of its CA, so neither an outsider nor a restored backup can make one.
 */
import { sign, verify, X509Certificate } from 'node:crypto'
import * as is from '../../base/shape.ts'
import type { RecoveryProof } from '../../store/state/kinds/recoveries.ts'

export const isProof = is.object({ nodeId: is.integer, atMs: is.integer, signature: is.text })

function statement(nodeId: number, atMs: number): Buffer {
  return Buffer.from(`fnd recovered\0${nodeId}\0${atMs}`)
}

export function makeProof(caKey: string, nodeId: number, atMs: number): RecoveryProof {
  const signature = sign('sha256', statement(nodeId, atMs), caKey).toString('base64')
  return { nodeId, atMs, signature }
}

/** Returns the proof if `value` is one, and the CA with this certificate signed it. */
export function verifyProof(value: unknown, caCertificate: string): RecoveryProof | undefined {
  if (!isProof(value)) return undefined
  const { nodeId, atMs, signature } = value
  const { publicKey } = new X509Certificate(caCertificate)
  const bytes = Buffer.from(signature, 'base64')
  const isSigned = verify('sha256', statement(nodeId, atMs), publicKey, bytes)
  return isSigned ? { nodeId, atMs, signature } : undefined
}
