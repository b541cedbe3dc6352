/**
 * Join tokens: `fnd-<CA hash>.<expiry>.<mac>`. The hash lets the joining node verify the cluster
 * before it sends anything; the MAC lets any member verify the token without having stored it. Any
 * holder of the token may join until it expires.
 */
import { createHmac, createPrivateKey, hkdfSync, timingSafeEqual } from 'node:crypto'
import { caHashOf } from '../link/identity.ts'
import type { CaKeyPair } from './certificates.ts'

export const joinTokenTtlMsDefault = 24 * 60 * 60 * 1000

/** 128 bits suffice: guesses need the network, and tokens expire. */
const macBytes = 16

const tokenPattern = /^fnd-([A-Za-z0-9_-]{43})\.([0-9a-z]{1,10})\.([A-Za-z0-9_-]{22})$/

/** `expiresMs` is rounded up to a second. */
export function mintToken(ca: CaKeyPair, expiresMs: number): string {
  const hash = caHashOf(ca.certificate).toString('base64url')
  const expiry = Math.ceil(expiresMs / 1000).toString(36)
  const mac = macOf(ca.key, `${hash}.${expiry}`).toString('base64url')
  return `fnd-${hash}.${expiry}.${mac}`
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
export function validateJoinToken(ca: CaKeyPair, token: string, nowMs: number): string | undefined {
  const parsed = parseToken(token)
  if (parsed === undefined) {
    return 'This is not a join token. Run `fnd token` on a node of the cluster to get one.'
  }
  if (!timingSafeEqual(parsed.caHash, caHashOf(ca.certificate))) {
    return (
      'The join token belongs to a different cluster. ' +
      'Run `fnd token` on a node of the cluster you want to join.'
    )
  }
  const [head = '', mac = ''] = splitMac(token.trim().slice('fnd-'.length))
  const given = Buffer.from(mac, 'base64url')
  const expected = macOf(ca.key, head)
  if (given.length !== expected.length || !timingSafeEqual(given, expected)) {
    return 'The join token was altered or truncated. Copy all of it, or run `fnd token` again.'
  }
  if (nowMs < parsed.expiresMs) return undefined
  return (
    `The join token expired at ${new Date(parsed.expiresMs).toISOString()}. ` +
    'Run `fnd token` to get a new one.'
  )
}

function splitMac(text: string): readonly [string, string] {
  const at = text.lastIndexOf('.')
  return [text.slice(0, at), text.slice(at + 1)]
}

/** Derives the MAC key, so that the CA key itself signs nothing but certificates and proofs. */
function macOf(caKey: string, text: string): Buffer {
  const der = createPrivateKey(caKey).export({ type: 'pkcs8', format: 'der' })
  const key = new Uint8Array(hkdfSync('sha256', der, '', 'fnd join token', 32))
  return createHmac('sha256', key).update(text).digest().subarray(0, macBytes)
}
