/**
 * Join tokens: `fnd-<CA hash>.<expiry>.<proof>`. The hash lets the joining node verify the cluster
 * before it sends anything. The proof of a stored token is random. That of a signed token is a MAC,
 * which any member can verify, also one of an older release.
 */
import { createHmac, createPrivateKey, hkdfSync, randomBytes, timingSafeEqual } from 'node:crypto'
import { caHashOf } from '../link/identity.ts'
import type { CaKeyPair } from './certificates.ts'

/** 128 bits suffice: guesses need the network, and tokens expire. */
const macBytes = 16

const tokenPattern = /^fnd-([A-Za-z0-9_-]{43})\.([0-9a-z]{1,10})\.([A-Za-z0-9_-]{22})$/

/** Makes a signed token, valid in one epoch. `expiresMs` is rounded up to a second. */
export function mintToken(ca: CaKeyPair, expiresMs: number, epoch = 0): string {
  const hash = caHashOf(ca.certificate).toString('base64url')
  const expiry = Math.ceil(expiresMs / 1000).toString(36)
  const mac = macOf(ca.key, `${hash}.${expiry}`, epoch).toString('base64url')
  return `fnd-${hash}.${expiry}.${mac}`
}

/** Makes a token that is valid only once it is stored, with the CA and expiry of a signed one. */
export function withRandomProof(signed: string): string {
  return `${splitMac(signed)[0]}.${randomBytes(macBytes).toString('base64url')}`
}

/** What the state says about a token. */
export interface TokenFacts {
  readonly epoch: number
  /** Undefined unless the token is stored. */
  readonly tokenId?: string | undefined
}

export interface ParsedToken {
  /** SHA-256 of the CA's public key. */
  readonly caHash: Buffer
  readonly expiresMs: number
}

/** Parses a token without verifying it. Undefined if malformed. */
export function parseToken(token: string): ParsedToken | undefined {
  const [, hash, expiry] = tokenPattern.exec(token.trim()) ?? []
  if (hash === undefined || expiry === undefined) return undefined
  const expiresMs = Number.parseInt(expiry, 36) * 1000
  return { caHash: Buffer.from(hash, 'base64url'), expiresMs }
}

/** Returns why a token is invalid; undefined if it is valid. */
export function validateJoinToken(
  ca: CaKeyPair,
  token: string,
  nowMs: number,
  facts: TokenFacts = { epoch: 0 },
): string | undefined {
  const parsed = parseToken(token)
  if (parsed === undefined) {
    return 'This is not a join token. Run `fnd join-tokens create` on a node of the cluster to get one.'
  }
  if (!timingSafeEqual(parsed.caHash, caHashOf(ca.certificate))) {
    return (
      'The join token belongs to a different cluster. ' +
      'Run `fnd join-tokens create` on a node of the cluster you want to join.'
    )
  }
  if (nowMs >= parsed.expiresMs) {
    return (
      `The join token expired at ${new Date(parsed.expiresMs).toISOString()}. ` +
      'Run `fnd join-tokens create` to get a new one.'
    )
  }
  if (facts.tokenId !== undefined) return undefined
  const [head = '', mac = ''] = splitMac(token.trim().slice('fnd-'.length))
  const given = Buffer.from(mac, 'base64url')
  const expected = macOf(ca.key, head, facts.epoch)
  if (given.length === expected.length && timingSafeEqual(given, expected)) return undefined
  return 'The join token was revoked, or it was altered or truncated. Run `fnd join-tokens create` again.'
}

function splitMac(text: string): readonly [string, string] {
  const at = text.lastIndexOf('.')
  return [text.slice(0, at), text.slice(at + 1)]
}

/** Derives a key for one use, so that the CA key itself signs only certificates and proofs. */
export function deriveKey(caKey: string, use: string): Uint8Array {
  const der = createPrivateKey(caKey).export({ type: 'pkcs8', format: 'der' })
  return new Uint8Array(hkdfSync('sha256', der, '', use, 32))
}

/** Released versions sign as in epoch 0. */
function macOf(caKey: string, text: string, epoch: number): Buffer {
  const key = deriveKey(caKey, epoch === 0 ? 'fnd join token' : `fnd join token ${epoch}`)
  return createHmac('sha256', key).update(text).digest().subarray(0, macBytes)
}
