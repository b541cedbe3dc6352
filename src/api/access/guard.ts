/** Enforces the access table on the routes of the router, and tells the gateway about tokens. */
import { type AnyElysia, Elysia } from 'elysia'
import { FndError } from '../../base/errors.ts'
import { parseExact } from '../../base/parse/json-text.ts'
import type { Config } from '../../config/config.ts'
import { isRelayed } from '../../gateway/forwarded.ts'
import { type CallTokens, credentialsOf } from '../../gateway/invoke-key.ts'
import type { HttpRequest } from '../../http/server/request.ts'
import { includesRole } from '../../model/access.ts'
import { type Authorizer, type Identity, mayCall } from '../auth.ts'
import { adminBodyBytesMax, readObject } from '../body.ts'
import { jsonResponse } from '../objects/json.ts'
import { AdminRequest, type AdminRequestDeps } from './admin-request.ts'
import { Auditor, type AuditorDeps } from './auditor.ts'
import { redact } from './redact.ts'
import { type RequestParts, referencesOf } from './scope.ts'
import { mayScrape, type ScraperDeps } from './scrapers.ts'
import { type Validity, whileValid } from './stream.ts'
import { type AccessTable, accessTable, isOpen, type Rule, ruleOf } from './table.ts'
import type { Tokens } from './tokens.ts'

export interface GuardDeps
  extends AuditorDeps,
    Pick<ScraperDeps, 'isFromApp'>,
    Omit<AdminRequestDeps, keyof AuditorDeps | 'auditor'> {
  readonly config: Config
  readonly authorizer: Authorizer
  readonly tokens: Tokens
  /** Resolves when this node knows every acknowledged change. Rejects with `FndError`. */
  readonly catchUp: () => Promise<void>
  readonly table?: AccessTable
}

interface RouteRequest extends RequestParts {
  readonly route: string
}

const streamTypes = /^(?:application\/(?:x-ndjson|x-tar|octet-stream)|text\/event-stream)/

/** Other routes read their body themselves, or have none. */
function takesJson({ path, hooks }: AnyElysia['routes'][number]): boolean {
  const isRaw = [hooks.parse ?? []].flat().some(parser => (parser.fn ?? parser) === 'none')
  return hooks.body !== undefined || (path.startsWith('/fnd/') && !isRaw)
}

export class Guard implements CallTokens {
  readonly #deps: GuardDeps & AdminRequestDeps
  readonly #table: AccessTable
  readonly #adminRequests = new WeakMap<Request, AdminRequest>()
  /** Requests that were let in for the signature in their URL, which the handler verifies. */
  readonly #signed = new WeakMap<Request, RouteRequest>()

  constructor(deps: GuardDeps) {
    this.#deps = { ...deps, auditor: new Auditor(deps) }
    this.#table = deps.table ?? accessTable
  }

  /**
   * Wraps routes in the hooks. Elysia's first hook is `parse`, but only on routes that may have a
   * body; `transform` runs next, on all routes. Both admit, so an unauthorized body is never read.
   * Instances with only open routes get no hooks, so that calls pay nothing. Elysia prepares for
   * all routes whatever a hook mentions, so none may mention the headers or the query.
   */
  wrap(instance: AnyElysia): AnyElysia {
    const { routes } = instance
    if (routes.every(({ method, path }) => isOpen(ruleOf(this.#table, method, path))))
      return instance
    const withBody = routes.filter(takesJson)
    const parsed = new Set(withBody.map(({ method, path }) => `${method} ${path}`))
    const bytesMax = adminBodyBytesMax(this.#deps.config)
    return new Elysia()
      .onParse(async ({ request, route, params }) => {
        await this.#admit({ request, route, params })
        // Fn's API refuses a missing body, and fnd's own takes it for an empty object.
        const isLeftOut = route.startsWith('/fnd/') && request.body === null
        const isParsed = parsed.has(`${request.method} ${route}`) && !isLeftOut
        return isParsed ? await readObject(request, bytesMax) : {}
      })
      .onTransform(async ({ request, route, params }) => {
        if (!this.#adminRequests.has(request)) await this.#admit({ request, route, params })
      })
      .onBeforeHandle(async ({ request, body }) => {
        const adminRequest = this.#adminRequests.get(request)
        if (adminRequest !== undefined) await this.#prepare(adminRequest, body)
      })
      .onAfterHandle(async ({ request, responseValue }) => {
        const adminRequest = this.#adminRequests.get(request)
        if (adminRequest === undefined) return undefined
        const value =
          responseValue instanceof Response
            ? await adminRequest.addReport(responseValue)
            : responseValue
        const validity = this.#validityOf(adminRequest.identity)
        const limited = validity && (await this.#limitResponse(adminRequest, validity, value))
        return limited ?? (value === responseValue ? undefined : value)
      })
      .use(instance)
  }

  /** Throws `FndError` for a request that has no token. */
  adminRequestOf(request: Request): AdminRequest {
    const adminRequest = this.#adminRequests.get(request)
    if (adminRequest === undefined) throw new FndError('unauthorized')
    return adminRequest
  }

  /** Undefined for a request by a call's signed URL. */
  findAdminRequest(request: Request): AdminRequest | undefined {
    return this.#adminRequests.get(request)
  }

  /** Corrects a record that was written before the request failed. It writes in the background. */
  recordFailure(request: Request, error: unknown): void {
    void this.#adminRequests.get(request)?.work?.failed(error)
  }

  /** For a request by a signed URL that asks for more than the URL permits. */
  async requireToken(request: Request): Promise<AdminRequest> {
    const parts = this.#signed.get(request)
    if (parts !== undefined) await this.#identify(parts, this.#ruleOf(parts))
    return this.adminRequestOf(request)
  }

  holdsToken(value: string): boolean {
    return this.#deps.authorizer.holdsToken(value)
  }

  callerOf(presented: string, appName: string, request: HttpRequest): string | undefined {
    const identity = this.#deps.authorizer.identityOf(presented)
    if (identity === undefined) return undefined
    const { name, role, token } = identity
    if (mayCall(identity, appName)) return name
    const reason = includesRole(role, 'invoke')
      ? `is limited to the app ${token?.app}, and this call is for another app`
      : `has the role ${role}, and a call needs invoke`
    const summary = `call: the token ${reason}`
    this.#deps.auditor.recordRefusal(request, identity, { app: appName, object: '', summary })
    throw new FndError('forbidden', { message: `The token ${name} ${reason}` })
  }

  hasCallToken(request: HttpRequest, appName: string): boolean {
    const { authorizer, config } = this.#deps
    const { headers } = request
    // A proxy in front of a server without authentication may expose only the functions.
    if (config.isAuthOff && !isRelayed(request) && authorizer.identify(request)?.role === 'admin')
      return true
    if (!headers.has('authorization') && !headers.has('fnd-invoke-key')) return false
    return credentialsOf(headers).some(text => {
      const identity = authorizer.identityOf(text)
      return identity !== undefined && mayCall(identity, appName)
    })
  }

  #ruleOf({ request, route }: RouteRequest): Rule {
    const rule = ruleOf(this.#table, request.method, route)
    if (rule !== undefined) return rule
    throw new FndError('forbidden', {
      detail: 'this route has no access rule, which is a bug in fnd',
    })
  }

  async #admit(parts: RouteRequest): Promise<void> {
    const rule = this.#ruleOf(parts)
    if (isOpen(rule) || (rule.isMonitoring && mayScrape(this.#deps, parts.request))) return
    if (rule.acceptsSignature && String(Object(parts.params).call_id).includes('.')) {
      this.#signed.set(parts.request, parts)
    } else await this.#identify(parts, rule)
  }

  async #identify(parts: RouteRequest, rule: Rule): Promise<void> {
    const { authorizer, catchUp } = this.#deps
    const { request, route } = parts
    let identity: Identity
    try {
      identity = authorizer.authorize(request, route)
    } catch (error) {
      if (!(error instanceof FndError && error.code === 'token-unconfirmed')) throw error
      await catchUp().catch(cause => Promise.reject(cause instanceof FndError ? error : cause))
      identity = authorizer.authorize(request, route)
    }
    const adminRequest = new AdminRequest(this.#deps, identity, rule, route, parts)
    const { need, scope } = rule
    if (need !== 'token' && need !== 'anyone' && need !== 'caller') adminRequest.requireRole(need)
    if (adminRequest.app !== undefined) {
      if (scope.includes('all-apps'))
        throw adminRequest.refuseOutside('this request is for all apps')
      // Ownership is decided by current rows, also that of bundles and host names.
      await catchUp()
      for (const reference of referencesOf(scope, parts)) adminRequest.requireOwn(reference)
    }
    this.#adminRequests.set(request, adminRequest)
  }

  async #prepare(adminRequest: AdminRequest, body: unknown): Promise<void> {
    const { scope, firstRecord } = adminRequest.rule
    adminRequest.parts = { ...adminRequest.parts, body }
    if (adminRequest.app !== undefined) {
      for (const reference of referencesOf(scope, adminRequest.parts))
        adminRequest.requireOwn(reference)
    }
    // A body can take long to arrive, and the admin token may go on without a log entry.
    const error = this.#deps.authorizer.adminValidityOf(adminRequest.identity)?.error()
    if (error !== undefined) throw error
    if (firstRecord !== undefined)
      adminRequest.work = await adminRequest.record({ summary: firstRecord })
  }

  /** Undefined for a credential that cannot end. */
  #validityOf(identity: Identity): Validity | undefined {
    const { tokens, authorizer } = this.#deps
    const { token } = identity
    const admin = authorizer.adminValidityOf(identity)
    if (token === undefined) return admin
    // A session of an access token depends on the admin token too.
    return {
      error: () => tokens.errorOf(token) ?? admin?.error(),
      watch(watcher) {
        const stops = [tokens.watch(watcher), admin?.watch(watcher)]
        return () => {
          for (const stop of stops) stop?.()
        }
      },
    }
  }

  /** Returns undefined to leave the response as it is. */
  async #limitResponse(
    adminRequest: AdminRequest,
    validity: Validity,
    value: unknown,
  ): Promise<Response | undefined> {
    // A read may have waited for minutes. A change was checked when it was applied.
    const error = adminRequest.rule.action === undefined ? validity.error() : undefined
    if (error !== undefined) {
      if (value instanceof Response) void value.body?.cancel()
      throw error
    }
    if (!(value instanceof Response) && adminRequest.has('deploy')) return undefined
    const response = value instanceof Response ? value : Response.json(value)
    const type = response.headers.get('content-type') ?? ''
    const { status, headers } = response
    if (type.startsWith('application/json') && !adminRequest.has('deploy')) {
      const shown = jsonResponse(redact(parseExact(await response.text())) as object, status)
      headers.forEach((text, name) => {
        if (name !== 'content-length') shown.headers.set(name, text)
      })
      return shown
    }
    if (!streamTypes.test(type) || response.body === null) return undefined
    return new Response(whileValid(validity, response.body), { status, headers })
  }
}
