/** Creates, lists and revokes access tokens, and tells a caller what its own may do. */
import { FndError } from '../../base/errors.ts'
import type { ReadBarrier } from '../../cluster/read-consistency.ts'
import { invalidField } from '../../gateway/queued/options.ts'
import { type Role, roles } from '../../model/access.ts'
import { namesOfCreated } from '../../model/created-tokens.ts'
import { hostAddresses } from '../../model/routing/hosts.ts'
import { notice } from '../../model/warnings/notices.ts'
import { tokenCreatorsSince } from '../../store/state/kinds/access/token-creators.ts'
import type { StoredToken } from '../../store/state/kinds/access/tokens.ts'
import {
  accessTokenBody,
  type WireAccessToken,
  type WireCreatedTokens,
} from '../../wire/operations/access.ts'
import { type AdminDeps, deletedResponse, stampFrom } from '../admin.ts'
import type { NodeReports } from '../cluster/node.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse, noStore, timeText, withHeaders } from '../objects/json.ts'
import { newApp } from '../objects/validate.ts'
import { hashOfToken, newTokenText, type Tokens } from './tokens.ts'

export interface TokensApiDeps extends AdminDeps {
  readonly tokens: Tokens
  readonly readBarrier: ReadBarrier
  readonly reports: Pick<NodeReports, 'status'>
}

const ttlSMax = 3650 * 86_400

export function tokensApi(deps: TokensApiDeps): RouteHandlers {
  const { guard, tokens, readBarrier } = deps
  return {
    'GET /fnd/v1/whoami': ({ request }) => {
      const { name, role, token } = guard.adminRequestOf(request).identity
      const expires_at = timeOrNull(token?.expiresMs ?? 0)
      return jsonResponse({ name, role, app: token?.app || null, expires_at })
    },
    'GET /fnd/v1/tokens': async () => {
      await readBarrier.linearize()
      const createdWith = createdLookup(deps)
      const items = tokens
        .list()
        .map(one => ({ ...tokenToWire(one), created: createdWith(one.id) }))
      return jsonResponse({ items })
    },
    'POST /fnd/v1/tokens': ({ request, body }) => create(deps, request, body),
    'DELETE /fnd/v1/tokens/:name': ({ request, params, query }) => {
      const { keep_created: keeps = 'false' } = query
      if (keeps !== 'true' && keeps !== 'false')
        throw invalidField('keep_created', 'must be true or false')
      return revoke(deps, request, String(params.name ?? ''), keeps === 'true')
    },
  }
}

/** Looks up what was made with a token, by its id. Expired join tokens are listed nowhere. */
function createdLookup({
  state,
  clock,
}: TokensApiDeps): (id: string) => WireCreatedTokens | undefined {
  const createdWith = state.createdTokens()
  const valid = new Set(state.joinTokens(clock.nowMs()).map(({ id }) => id))
  return id => {
    const created = createdWith(id)
    if (created.length === 0) return undefined
    return {
      tokens: created.flatMap(({ table, name }) => (table === 'tokens' ? name : [])),
      join_tokens: created.flatMap(one => (valid.has(one.id) ? one.id : [])),
    }
  }
}

async function revoke(deps: TokensApiDeps, request: Request, name: string, keepsCreated: boolean) {
  const { state, tokens, guard, readBarrier } = deps
  const adminRequest = guard.adminRequestOf(request)
  await readBarrier.linearize()
  const token = state.tokens().find(one => one.name === name)
  const names = token ? namesOfCreated(createdLookup(deps)(token.id)) : []
  // A leaked token must be revocable during a rolling upgrade too, when only this one can end.
  const endsOnlyOne =
    state.clusterVersion() < tokenCreatorsSince && (keepsCreated || names.length === 0)
  const response = deletedResponse(
    await adminRequest.propose(
      endsOnlyOne ? { type: 'token.delete', name } : { type: 'token.revoke', name, keepsCreated },
    ),
  )
  if (names.length > 0) {
    const what = `what was made with ${name}: ${names.join(', ')}`
    adminRequest.addNotice(
      keepsCreated
        ? notice('tokens-kept', `kept ${what}`)
        : notice('tokens-revoked', `also revoked ${what}`),
    )
  }
  await tokens.spreadRevocation()
  return response
}

async function create(deps: TokensApiDeps, request: Request, body: typeof accessTokenBody.static) {
  const adminRequest = deps.guard.adminRequestOf(request)
  const { id, nowMs } = stampFrom(deps)
  const text = newTokenText()
  const { name, ttl_s: ttlS } = body
  const token = {
    id,
    name,
    sha256: hashOfToken(text),
    role: validate(body),
    app: body.app === undefined ? '' : newApp({ name: body.app }, { id, nowMs }).name,
    ...hostsOf(body),
    createdBy: adminRequest.identity.name,
    createdMs: nowMs,
    expiresMs: ttlS === undefined ? 0 : nowMs + ttlS * 1000,
  }
  const outcome = await adminRequest.propose({ type: 'token.create', token })
  if (!outcome.ok) throw new FndError(outcome.code)
  await deps.tokens.spreadCreation()
  const warning = warningFor(deps, token.role)
  return withHeaders(
    jsonResponse({ ...tokenToWire({ ...token, usedMs: 0 }), token: text, warning }),
    noStore,
  )
}

function validate(body: typeof accessTokenBody.static): Role {
  const { name, app, ttl_s: ttlS } = body
  // A misspelt `app` or `ttl_s` would give the token more rights than were meant.
  const unknown = Object.keys(body).find(key => !Object.hasOwn(accessTokenBody.properties, key))
  if (unknown !== undefined) {
    throw invalidField(
      unknown.slice(0, 64),
      'is not a known field; use name, role, app, hosts and ttl_s',
    )
  }
  if (!/^[A-Za-z\d][\w.@-]{0,63}$/.test(name)) {
    const rule = 'must be up to 64 letters, digits, _, -, . and @, and begin with a letter or digit'
    throw invalidField('name', rule)
  }
  const role = roles.find(one => one === body.role)
  if (role === undefined) throw invalidField('role', `must be one of ${roles.join(', ')}`)
  if (app === '') throw invalidField('app', 'must not be empty; leave it out for all apps')
  if (role === 'admin' && app !== undefined) {
    throw invalidField('role', 'admin cannot be limited to an app; deploy can do everything in one')
  }
  if (ttlS !== undefined && !(Number.isInteger(ttlS) && ttlS >= 1 && ttlS <= ttlSMax)) {
    throw invalidField('ttl_s', 'must be whole seconds, from one second to ten years')
  }
  return role
}

function hostsOf({ hosts, app, role }: typeof accessTokenBody.static): Pick<StoredToken, 'hosts'> {
  if (hosts === undefined) return {}
  if (app === undefined || role !== 'deploy') {
    throw invalidField('hosts', 'are for a token that has the role deploy and is limited to an app')
  }
  const error = hosts.some(host => host.includes('/')) ? 'must have no path' : hostAddresses(hosts)
  if (error !== undefined) throw invalidField('hosts', error)
  return { hosts }
}

function warningFor({ config, reports }: TokensApiDeps, role: Role) {
  if (role === 'admin') return undefined
  if (config.isAuthOff)
    return 'this node runs with --no-auth, so requests without a token may do all'
  if (role !== 'deploy' || reports.status().isolation !== 'process') return undefined
  return (
    'this node does not isolate apps, so code that this token deploys can read the admin ' +
    'token and all apps; see fnd doctor'
  )
}

function timeOrNull(ms: number): string | null {
  return ms === 0 ? null : timeText(ms)
}

function tokenToWire(token: StoredToken): WireAccessToken {
  return {
    name: token.name,
    role: token.role,
    app: token.app || null,
    ...(token.hosts && { hosts: [...token.hosts] }),
    expires_at: timeOrNull(token.expiresMs),
    created_at: timeText(token.createdMs),
    created_by: token.createdBy,
    last_used_at: timeOrNull(token.usedMs),
  }
}
