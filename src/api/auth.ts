/**
 * The admin token, which the first start writes to the data directory, and the authorizer that
 * checks it. Tokens are compared by their SHA-256, in constant time.
 */

import { randomBytes, timingSafeEqual } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { FndError, StartError } from '../base/errors.ts'
import { createOnce, writePrivateFile } from '../base/fsync.ts'
import { isLoopback } from '../config/config.ts'
import { jwtError } from '../gateway/jwt.ts'
import type { HttpRequest } from '../http/server/request.ts'

export const tokenFile = 'admin.token'
const tokenLengthMin = 16

function readToken(path: string): string | undefined {
  let text: string
  try {
    text = readFileSync(path, 'utf8').trim()
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw error
  }
  if (text.length < tokenLengthMin || !/^[!-~]+$/.test(text)) {
    throw new StartError(
      `${path} holds no usable token (at least ${tokenLengthMin} printable characters). ` +
        'Remove it and restart fnd to generate a new one.',
    )
  }
  return text
}

/** Returns the token of this data directory, and creates it if there is none. */
export function ensureAdminToken(dataDir: string): string {
  const path = join(dataDir, tokenFile)
  const existing = readToken(path)
  if (existing !== undefined) return existing
  const token = randomBytes(32).toString('base64url')
  createOnce(path, `${token}\n`)
  // Another process may have created the file first.
  return readToken(path) ?? token
}

/** Stores the token of the cluster that this node joined. All nodes share one token. */
export async function adoptAdminToken(dataDir: string, token: string): Promise<void> {
  await writePrivateFile(join(dataDir, tokenFile), `${token}\n`)
}

function sha256(text: string): Uint8Array {
  return Bun.CryptoHasher.hash('sha256', text)
}

/** The caller of an admin request, by the credential that it presented. */
export interface Identity {
  /** `local`: no credential, accepted because authentication is off (`--no-auth`). */
  readonly kind: 'admin-token' | 'jwt' | 'local'
}

export interface AuthorizerOptions {
  /** Undefined when authentication is off. */
  readonly adminToken: string | undefined
  /** `JWT_AUTH_KEY`, which only API v1 accepts; empty if not set. */
  readonly jwtKey: string
  readonly publicUrl: string
  readonly corsOrigins: readonly string[]
}

/** Decides who may use the admin API. A server has one, which all its resources share. */
export class Authorizer {
  readonly #options: AuthorizerOptions
  readonly #tokenHash: Uint8Array | undefined

  constructor(options: AuthorizerOptions) {
    this.#options = options
    this.#tokenHash = options.adminToken === undefined ? undefined : sha256(options.adminToken)
  }

  /** Throws `FndError` unless the request may administer this server. */
  authorize(request: HttpRequest): Identity {
    if (this.#tokenHash === undefined) {
      checkSameOrigin(request, this.#options)
      return { kind: 'local' }
    }
    const header = request.headers.get('authorization') ?? ''
    const presented = /^bearer +(\S+)\s*$/i.exec(header)?.[1]
    if (presented !== undefined && timingSafeEqual(this.#tokenHash, sha256(presented))) {
      return { kind: 'admin-token' }
    }
    throw new FndError('unauthorized', {
      detail:
        `it is in the file ${tokenFile} of the server's data directory; send it as ` +
        '"Authorization: Bearer <token>", or set FND_TOKEN or FN_TOKEN for the command line',
    })
  }

  /** Like `authorize`, but returns undefined instead of throwing. */
  identify(request: HttpRequest): Identity | undefined {
    try {
      return this.authorize(request)
    } catch (error) {
      if (error instanceof FndError) return undefined
      throw error
    }
  }

  /**
   * API v1 also accepts a JWT signed with `JWT_AUTH_KEY` or with the admin token, because
   * IronFunctions' command line can send nothing else. With `--no-auth`, a `JWT_AUTH_KEY` makes the
   * JWT mandatory.
   */
  authorizeV1(request: HttpRequest): Identity {
    const { adminToken, jwtKey } = this.#options
    const isJwtRequired = adminToken === undefined && jwtKey !== ''
    const identity = isJwtRequired ? undefined : this.identify(request)
    if (identity !== undefined) return identity
    const keys = [jwtKey, adminToken ?? ''].filter(key => key !== '')
    if (keys.some(key => jwtError(request.headers, key) === undefined)) return { kind: 'jwt' }
    if (keys.length === 0) throw new FndError('origin-forbidden')
    throw new FndError('unauthorized', { message: 'Invalid API Authorization token.' })
  }
}

/**
 * Without a token, any local process may administer, but a foreign web page in a local browser must
 * not. Browsers send `Origin` with every request that writes. A page that uses DNS rebinding is
 * same-origin and reads without that header, but its name still appears in `Host`.
 */
function checkSameOrigin(request: HttpRequest, { publicUrl, corsOrigins }: AuthorizerOptions) {
  const host = request.headers.get('host')
  if (host !== null && !isLoopbackAuthority(host) && host !== URL.parse(publicUrl)?.host) {
    throw new FndError('origin-forbidden', {
      detail: `the Host is ${host.slice(0, 200)}, and FND_PUBLIC_URL does not name it`,
    })
  }
  const origin = request.headers.get('origin')
  if (origin === null || corsOrigins.includes(origin) || corsOrigins.includes('*')) return
  const authority = /^https?:\/\/(.*)$/.exec(origin)?.[1]
  if (authority !== undefined && isLoopbackAuthority(authority)) return
  if (publicUrl !== '' && origin === publicUrl) return
  throw new FndError('origin-forbidden', { detail: origin.slice(0, 200) })
}

function isLoopbackAuthority(authority: string): boolean {
  const host = /^(?:\[([^\]]+)\]|([^:/]+))(?::\d+)?$/.exec(authority)
  return host !== null && isLoopback(host[1] ?? host[2] ?? '')
}
