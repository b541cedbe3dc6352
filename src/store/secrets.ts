/**
 * Encrypts secrets for the log and the database, with AES-256-GCM under `<data>/secrets.key`. A
 * copy of the state is useless without that file. A secret's owner is authenticated as associated
 * data, so a ciphertext that is moved to another app does not decrypt.
 */

import { createCipheriv, createDecipheriv, hkdfSync, randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { FndError, StartError } from '../base/errors.ts'
import { createOnce, readTextIfExists, replaceFile } from '../base/files/fsync.ts'
import {
  formatRing,
  isContinuationOf,
  type KeyRing,
  newestKey,
  parseRing,
  type RingKey,
  secretsKeyBytes,
  withKey,
} from './key-ring.ts'
import { generationOf, prefixOf } from './state/kinds/secrets/sealed.ts'

export const secretsKeyFile = 'secrets.key'
const nonceBytes = 12
const tagBytes = 16
/** Longer than any clock skew, so that a URL signed before a rotation stays the same after it. */
const signingDelayMs = 60_000

export class SecretBox {
  readonly #path: string
  readonly #onUnknownKey: () => void
  readonly #derived = new WeakMap<RingKey, { encryption: Uint8Array; fingerprint: Uint8Array }>()
  #ring: KeyRing | undefined
  /** While it is set, no key is created and nothing is encrypted. */
  isInDoubt = false

  /** `onUnknownKey` may `adopt` a ring that has the key of a ciphertext. */
  constructor(dataDir: string, onUnknownKey: () => void = () => undefined) {
    this.#path = join(dataDir, secretsKeyFile)
    this.#onUnknownKey = onUnknownKey
  }

  /** A box that only tries a ring, and touches no file. */
  static of(ring: KeyRing): SecretBox {
    const box = new SecretBox('')
    box.use(ring)
    return box
  }

  /** The ring that has been loaded, if any. */
  get ring(): KeyRing | undefined {
    return this.#ring
  }

  /** Uses a ring without writing it. */
  use(ring: KeyRing | undefined): void {
    this.#ring = ring
  }

  /** The ring in the file. Undefined if that is missing or malformed. */
  readRing(): KeyRing | undefined {
    return parseRing(readTextIfExists(this.#path) ?? '')
  }

  /** Encrypts a secret. `open` needs the same `owner`. Creates the key on first use. */
  seal(secret: string, owner: string): string {
    return this.#seal(secret, owner, randomBytes(nonceBytes))
  }

  /** Decrypts. Returns undefined if the key or owner differs, or the ciphertext was modified. */
  open(ciphertext: string, owner: string): string | undefined {
    const generation = generationOf(ciphertext)
    if (generation === undefined) return undefined
    if (this.#ring === undefined && readTextIfExists(this.#path) === undefined) return undefined
    if (generation > newestKey(this.#load()).generation) this.#onUnknownKey()
    const key = this.#load().find(one => one.generation === generation)
    return key && decrypt(this.#derive(key).encryption, bytesOf(ciphertext), owner)
  }

  /**
   * Encrypts a secret again, with the newest key. Undefined if `open` fails. The nonce stays, for
   * `identityOfSealed`; that is safe, because under each key it still belongs to one plaintext.
   */
  reseal(ciphertext: string, owner: string): string | undefined {
    const secret = this.open(ciphertext, owner)
    const nonce = bytesOf(ciphertext).subarray(0, nonceBytes)
    return secret === undefined ? undefined : this.#seal(secret, owner, nonce)
  }

  /**
   * A keyed hash; without the key, guesses cannot be tested against it. It uses the key of the time
   * at which its subject was created, or else the first key, so a rotation does not change it.
   */
  fingerprint(secret: string, createdMs = 0): string {
    const ring = this.#load()
    const key = ring.findLast(({ signsFromMs }) => signsFromMs <= createdMs) ?? ring[0]
    return new Bun.CryptoHasher('sha256', this.#derive(key).fingerprint)
      .update(secret)
      .digest('base64url')
  }

  /** Returns the key file's bytes, for a joining node. Creates the key if there is none yet. */
  exportKey(): Uint8Array {
    return Buffer.from(formatRing(this.#load()))
  }

  /** Returns this ring with a new key after generation `after`. Nothing changes until `adopt`. */
  nextRing(after: number, nowMs: number): KeyRing {
    const ring = this.#load()
    return withKey(ring, {
      bytes: randomBytes(secretsKeyBytes),
      generation: Math.max(after, newestKey(ring).generation) + 1,
      signsFromMs: nowMs + signingDelayMs,
    })
  }

  /**
   * Uses a ring from the state, unless the file has a later one, as it has while the log is
   * replayed. Throws a system error if the file cannot be written; the ring is in use even then.
   */
  adopt(ring: KeyRing): void {
    const stored = this.readRing()
    const isStored = stored !== undefined && isContinuationOf(stored, ring)
    this.#ring = isStored ? stored : ring
    if (!isStored) replaceFile(this.#path, formatRing(ring))
  }

  #seal(secret: string, owner: string, nonce: Uint8Array): string {
    if (this.isInDoubt) throw new FndError('secrets-key-in-doubt')
    const key = newestKey(this.#load())
    const bytes = encrypt(this.#derive(key).encryption, secret, owner, nonce)
    return prefixOf(key.generation) + bytes.toString('base64url')
  }

  #load(): KeyRing {
    if (this.isInDoubt && this.#ring === undefined && this.readRing() === undefined) {
      throw new FndError('secrets-key-in-doubt')
    }
    this.#ring ??= ensureRing(this.#path)
    return this.#ring
  }

  /** Derives separate keys for encryption and for fingerprints. The labels must never change. */
  #derive(key: RingKey) {
    const derive = (use: string) => new Uint8Array(hkdfSync('sha256', key.bytes, '', use, 32))
    const known = this.#derived.get(key)
    if (known !== undefined) return known
    const derived = { encryption: derive('fnd seal'), fingerprint: derive('fnd fingerprint') }
    this.#derived.set(key, derived)
    return derived
  }
}

/** Returns the nonce, the ciphertext and the tag. */
export function encrypt(
  key: Uint8Array,
  secret: string,
  owner: string,
  nonce: Uint8Array = randomBytes(nonceBytes),
): Buffer {
  const cipher = createCipheriv('aes-256-gcm', key, nonce)
  cipher.setAAD(Buffer.from(owner))
  return Buffer.concat([nonce, cipher.update(secret, 'utf8'), cipher.final(), cipher.getAuthTag()])
}

export function decrypt(key: Uint8Array, bytes: Buffer, owner: string): string | undefined {
  if (bytes.length < nonceBytes + tagBytes) return undefined
  const cipher = createDecipheriv('aes-256-gcm', key, bytes.subarray(0, nonceBytes))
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

function bytesOf(ciphertext: string): Buffer {
  return Buffer.from(ciphertext.slice(ciphertext.indexOf('.') + 1), 'base64url')
}

/** Reads the ring, or creates its first key. It is durable before anything is encrypted with it. */
function ensureRing(path: string): KeyRing {
  if (readTextIfExists(path) === undefined) {
    createOnce(path, `${randomBytes(secretsKeyBytes).toString('base64')}\n`)
  }
  const ring = parseRing(readTextIfExists(path) ?? '')
  if (ring !== undefined) return ring
  throw new StartError(
    `${path} does not hold a key of ${secretsKeyBytes} bytes; restore it from a backup or ` +
      'another node',
  )
}
