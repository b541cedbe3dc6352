/**
 * Encrypts secrets for the log and the database, with AES-256-GCM under `<data>/secrets.key`. A
 * copy of the state is useless without that file. A secret's owner is authenticated as associated
 * data, so a ciphertext that is moved to another app does not decrypt.
 */

import { createCipheriv, createDecipheriv, hkdfSync, randomBytes } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { StartError } from '../base/errors.ts'
import { createOnce } from '../base/fsync.ts'

const keyBytes = 32
const nonceBytes = 12
const tagBytes = 16
/** Format version at the start of every ciphertext. */
const formatPrefix = 'v1.'

interface Keys {
  readonly encryption: Uint8Array
  readonly fingerprint: Uint8Array
}

export class SecretBox {
  readonly #dataDir: string
  #keys: Keys | undefined

  constructor(dataDir: string) {
    this.#dataDir = dataDir
  }

  /** Encrypts a secret. `open` needs the same `owner`. Creates the key on first use. */
  seal(secret: string, owner: string): string {
    const nonce = randomBytes(nonceBytes)
    const cipher = createCipheriv('aes-256-gcm', this.#loadKeys().encryption, nonce)
    cipher.setAAD(Buffer.from(owner))
    const ciphertext = Buffer.concat([cipher.update(secret, 'utf8'), cipher.final()])
    const bytes = Buffer.concat([nonce, ciphertext, cipher.getAuthTag()])
    return formatPrefix + bytes.toString('base64url')
  }

  /** Decrypts. Returns undefined if the key or owner differs, or the ciphertext was modified. */
  open(ciphertext: string, owner: string): string | undefined {
    if (!ciphertext.startsWith(formatPrefix)) return undefined
    const bytes = Buffer.from(ciphertext.slice(formatPrefix.length), 'base64url')
    if (bytes.length < nonceBytes + tagBytes) return undefined
    const nonce = bytes.subarray(0, nonceBytes)
    const cipher = createDecipheriv('aes-256-gcm', this.#loadKeys().encryption, nonce)
    cipher.setAAD(Buffer.from(owner))
    cipher.setAuthTag(bytes.subarray(-tagBytes))
    try {
      const text = cipher.update(bytes.subarray(nonceBytes, -tagBytes))
      return Buffer.concat([text, cipher.final()]).toString('utf8')
    } catch (cause) {
      // The only possible failure is a mismatch of the authentication tag.
      if (cause instanceof Error) return undefined
      throw cause
    }
  }

  /** A keyed hash for comparing secrets; without the key, guesses cannot be tested against it. */
  fingerprint(secret: string): string {
    return new Bun.CryptoHasher('sha256', this.#loadKeys().fingerprint)
      .update(secret)
      .digest('base64url')
  }

  /** Returns the key file's bytes, for a joining node. Creates the key if there is none yet. */
  exportKey(): Uint8Array {
    ensureKey(join(this.#dataDir, 'secrets.key'))
    return readFileSync(join(this.#dataDir, 'secrets.key'))
  }

  #loadKeys(): Keys {
    this.#keys ??= keysFrom(ensureKey(join(this.#dataDir, 'secrets.key')))
    return this.#keys
  }
}

/** Derives separate keys for encryption and for fingerprints. The labels must never change. */
function keysFrom(key: Uint8Array): Keys {
  const derive = (use: string) => new Uint8Array(hkdfSync('sha256', key, '', use, keyBytes))
  return { encryption: derive('fnd seal'), fingerprint: derive('fnd fingerprint') }
}

/** Reads or creates the key. It is durable before anything is encrypted with it. */
function ensureKey(path: string): Uint8Array {
  const existing = readKey(path)
  if (existing !== undefined) return existing
  createOnce(path, `${randomBytes(keyBytes).toString('base64')}\n`)
  return readKey(path) as Uint8Array
}

function readKey(path: string): Uint8Array | undefined {
  try {
    const key = Buffer.from(readFileSync(path, 'utf8').trim(), 'base64')
    if (key.length === keyBytes) return key
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw cause
  }
  throw new StartError(
    `${path} does not hold a key of ${keyBytes} bytes; restore it from a backup or another node`,
  )
}
