/**
 * Encrypts rotated keys for the log, with a key derived from the CA's private key. Every member has
 * that key from its admission on, and it is in no log entry, snapshot or backup.
 */
import { createHmac } from 'node:crypto'
import { deriveKey } from '../cluster/join/token.ts'
import { formatRing, type KeyRing, parseRing } from '../store/key-ring.ts'
import { decrypt, encrypt } from '../store/secrets.ts'
import { type AdminTokenRow, adminIdPrefix } from '../store/state/kinds/access/admin-token.ts'
import type { SecretsKeyRow } from '../store/state/kinds/secrets/secrets-key.ts'
import type { AdminToken } from './admin-tokens.ts'

export interface RotatedAdminToken {
  readonly current: AdminToken
  readonly previous: AdminToken | undefined
}

/** Unwrapping gives undefined for a row from before a restore or recovery, which change the CA. */
export class KeyWrapper {
  readonly #wrapKey: Uint8Array
  readonly #idKey: Uint8Array

  constructor(caKey: string) {
    this.#wrapKey = deriveKey(caKey, 'fnd wrap keys')
    this.#idKey = deriveKey(caKey, 'fnd admin token id')
  }

  idOf(adminToken: string): string {
    const mac = (text: string) => createHmac('sha256', this.#idKey).update(text).digest('base64url')
    return `${adminIdPrefix}${mac('').slice(0, 8)}:${mac(adminToken).slice(0, 16)}`
  }

  wrapRing(ring: KeyRing): string {
    return this.#wrap(formatRing(ring), 'secrets key')
  }

  unwrapRing(row: SecretsKeyRow | undefined): KeyRing | undefined {
    return row && parseRing(this.#unwrap(row.wrapped, 'secrets key') ?? '')
  }

  wrapAdminToken(current: string, previous: string | undefined): string {
    return this.#wrap(JSON.stringify({ current, previous }), 'admin token')
  }

  unwrapAdminToken(row: AdminTokenRow | undefined): RotatedAdminToken | undefined {
    const json = row && this.#unwrap(row.wrapped, 'admin token')
    if (row === undefined || json === undefined) return undefined
    const { current, previous } = JSON.parse(json)
    return {
      current: { text: current, id: row.id },
      previous: previous && { text: previous, id: row.previousId, expiresMs: row.graceEndMs },
    }
  }

  #wrap(text: string, owner: string): string {
    return encrypt(this.#wrapKey, text, owner).toString('base64url')
  }

  #unwrap(wrapped: string, owner: string): string | undefined {
    return decrypt(this.#wrapKey, Buffer.from(wrapped, 'base64url'), owner)
  }
}
