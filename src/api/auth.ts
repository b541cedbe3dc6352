/** Checks the credentials of admin requests. */

import { FndError } from '../base/errors.ts'
import { isLoopback } from '../base/parse/address.ts'
import { jwtError } from '../gateway/jwt.ts'
import { basicPasswordOf } from '../gateway/request-headers.ts'
import type { HttpRequest } from '../http/server/request.ts'
import { AdminTokens } from '../keys/admin-tokens.ts'
import { tokenFile } from '../keys/token-file.ts'
import { includesRole, type Role, tokenPattern, tokenPrefix } from '../model/access.ts'
import type { Token } from '../store/state/kinds/access/tokens.ts'
import { sessionPattern, sessionPrefix, signSession, verifySession } from './access/session-text.ts'
import type { Validity } from './access/stream.ts'
import type { Tokens } from './access/tokens.ts'
import { isMonitoringPath } from './sides.ts'

/** The caller of an admin request, by the credential that it presented. */
export interface Identity {
  /** The actor in the audit log. A token's name cannot contain the colon of the built-in ones. */
  readonly name: string
  readonly role: Role
  /** Set for an access token, which may be limited to an app and can be revoked. */
  readonly token?: Token
  /** Set for a session of the console. */
  readonly expiresMs?: number
  /** Set for the admin token, and for a JWT or session signed with it. A rotation ends them. */
  readonly adminTokenId?: string | undefined
}

export function mayCall({ role, token }: Identity, appName: string): boolean {
  return includesRole(role, 'invoke') && (!token?.app || token.app === appName)
}

const ofAdminToken: Identity = { name: 'fnd:admin', role: 'admin' }
const ofJwt: Identity = { name: 'fnd:jwt', role: 'admin' }
/** No credential, accepted because authentication is off (`--no-auth`). */
const ofLocalProcess: Identity = { name: 'fnd:local', role: 'admin' }

const scraperAdvice =
  'create one that can only read with "fnd tokens create prometheus --role read", and send it as ' +
  '"Authorization: Bearer <token>"'

export interface AuthorizerOptions {
  /** Text for a token that is never rotated. Undefined when authentication is off. */
  readonly adminToken: AdminTokens | string | undefined
  readonly tokens?: Pick<Tokens, 'use' | 'useByHash'>
  /** `JWT_AUTH_KEY`, which only API v1 accepts; empty if not set. */
  readonly jwtKey: string
  readonly publicUrl: string
  readonly corsOrigins: readonly string[]
}

/** Finds out who sends a request. What the caller may do is decided in `access/`. */
export class Authorizer {
  readonly #options: AuthorizerOptions
  readonly #admin: AdminTokens | undefined

  constructor(options: AuthorizerOptions) {
    this.#options = options
    const { adminToken: given } = options
    this.#admin = typeof given === 'string' ? new AdminTokens({ text: given }) : given
  }

  /** Throws `FndError` without a valid credential. Some routes accept more than a bearer token. */
  authorize(request: HttpRequest, route = ''): Identity {
    const header = request.headers.get('authorization') ?? ''
    // A browser can prompt for the password of Basic authentication.
    const isFnlb = route.startsWith('/1/lb/')
    const presented = bearerOf(header) ?? (isFnlb ? basicPasswordOf(header) : undefined)
    const identity = presented === undefined ? undefined : this.identityOf(presented)
    if (identity !== undefined) return identity
    if (route.startsWith('/v1/') || route === '/tasks') return this.#authorizeV1(request)
    if (this.#admin === undefined) {
      checkSameOrigin(request, this.#options)
      return ofLocalProcess
    }
    if (isFnlb) throw new FndError('unauthorized')
    // A scraper stores its token, so it must not be pointed to the admin token.
    if (isMonitoringPath(route)) throw new FndError('unauthorized', { detail: scraperAdvice })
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

  /** Undefined if the text is no token. Throws `FndError` for an access token that is invalid. */
  identityOf(presented: string): Identity | undefined {
    const admin = this.#admin?.find(presented)
    if (admin !== undefined) return { ...ofAdminToken, adminTokenId: admin.id }
    if (presented.startsWith(sessionPrefix)) return this.#identityOfSession(presented)
    const token = presented.startsWith(tokenPrefix) && this.#options.tokens?.use(presented)
    return token ? { name: token.name, role: token.role, token } : undefined
  }

  /** A bearer token with the identity's rights. Undefined when authentication is off. */
  sessionOf({ token, adminTokenId }: Identity, expiresMs: number): string | undefined {
    if (this.#admin === undefined) return undefined
    // A token in its grace period must not get a session that outlasts it.
    const key = this.#admin.valid.find(
      ({ id }) => adminTokenId === undefined || id === adminTokenId,
    )
    if (key === undefined) throw new FndError('token-invalid')
    return signSession(key.text, { tokenHash: token?.sha256 ?? '', expiresMs })
  }

  #identityOfSession(text: string): Identity {
    const { tokens } = this.#options
    for (const { text: key, id: adminTokenId } of this.#admin?.valid ?? []) {
      const session = tokens && verifySession(key, text, Date.now())
      if (!session) continue
      const { tokenHash, expiresMs } = session
      if (tokenHash === '') return { ...ofAdminToken, expiresMs, adminTokenId }
      const token = tokens.useByHash(tokenHash)
      return { name: token.name, role: token.role, token, expiresMs, adminTokenId }
    }
    throw new FndError('token-invalid', { message: 'The session has ended' })
  }

  /** Whether a header's value has the admin token, or what looks like an access token. */
  holdsToken(value: string): boolean {
    if (value.includes(tokenPrefix) && tokenPattern.test(value)) return true
    if (value.includes(sessionPrefix) && sessionPattern.test(value)) return true
    return this.#admin?.find(value.slice(value.lastIndexOf(' ') + 1)) !== undefined
  }

  /** Follows the admin token behind an identity. Undefined for any other credential. */
  adminValidityOf({ adminTokenId }: Identity): Validity | undefined {
    const admin = this.#admin
    if (admin === undefined || adminTokenId === undefined) return undefined
    return {
      watch: watcher => admin.watch(watcher),
      error: () =>
        admin.valid.some(({ id }) => id === adminTokenId)
          ? undefined
          : new FndError('token-invalid', { message: 'The admin token has been rotated' }),
    }
  }

  /**
   * API v1 also accepts a JWT signed with `JWT_AUTH_KEY` or with the admin token, because
   * IronFunctions' command line can send nothing else. With `--no-auth`, a `JWT_AUTH_KEY` makes the
   * JWT mandatory.
   */
  #authorizeV1(request: HttpRequest): Identity {
    const { jwtKey } = this.#options
    const keys = [{ text: jwtKey, id: undefined }, ...(this.#admin?.valid ?? [])].filter(
      ({ text }) => text !== '',
    )
    if (keys.length === 0) {
      if (this.identify(request) === undefined) throw new FndError('origin-forbidden')
      return ofLocalProcess
    }
    const key = keys.find(({ text }) => jwtError(request.headers, text) === undefined)
    if (key !== undefined) return { ...ofJwt, adminTokenId: key.id }
    throw new FndError('unauthorized', { message: v1Refusal })
  }
}

export const v1Refusal = 'Invalid API Authorization token.'

function bearerOf(header: string): string | undefined {
  return /^bearer +(\S+)\s*$/i.exec(header)?.[1]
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
