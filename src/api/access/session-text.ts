/**
 * A console session: a signed, expiring reference to the token that created it. It is not stored,
 * so every node accepts it, also after a restart and without a quorum. It is valid only while that
 * token is, and the admin token is its key, so rotating that ends all sessions.
 */
import { createHmac, timingSafeEqual } from 'node:crypto'

export const sessionPrefix = 'fnds_'

export interface Session {
  /** The SHA-256 of an access token; `''` for the admin token. */
  readonly tokenHash: string
  readonly expiresMs: number
}

export const sessionPattern = /\bfnds_([\da-f]{64})?\.(\d{1,15})\.[\da-f]{64}\b/

export function signSession(key: string, { tokenHash, expiresMs }: Session): string {
  const claims = `${sessionPrefix}${tokenHash}.${expiresMs}`
  return `${claims}.${createHmac('sha256', key).update(claims).digest('hex')}`
}

/** Undefined if the text is malformed, forged or expired. */
export function verifySession(key: string, text: string, nowMs: number): Session | undefined {
  const [, tokenHash = '', expiry] = sessionPattern.exec(text) ?? []
  if (expiry === undefined) return undefined
  const session = { tokenHash, expiresMs: Number(expiry) }
  const [given, expected] = [Buffer.from(text), Buffer.from(signSession(key, session))]
  const isSigned = given.length === expected.length && timingSafeEqual(given, expected)
  return isSigned && session.expiresMs > nowMs ? session : undefined
}
