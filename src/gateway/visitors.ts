/** What a caller without a credential gets from a call by id, and from the queue. */

import { FndError, ignoreOperational } from '../base/errors.ts'
import type { HttpRequest } from '../http/server/request.ts'
import { contractLines, type TriggerRequest, visitorHeader } from '../http/trigger-request.ts'
import type { Trigger } from '../model/objects.ts'
import { hasOpenInvoke } from '../model/routing/open-invoke.ts'
import type { FnRoute, FoundRoute, Routes } from '../store/state/state.ts'
import { pathStart } from './fast-path.ts'
import { forwardedNames } from './forwarded.ts'
import { type CallTokens, credentialsOf, hasCredential } from './invoke-key.ts'
import type { IncomingHead } from './request-headers.ts'

export interface VisitorDeps {
  readonly routes: Pick<Routes, 'clusterVersion' | 'triggersOf' | 'fnBySource' | 'fnByPath'>
  readonly tokens: CallTokens
}

/** The request to a trigger that a visitor's call by id stands for. */
export interface TriggerAddress {
  readonly found: FoundRoute
  /** `/t/<app>` */
  readonly basePath: string
  readonly url: string
}

/** For an address that is open to anyone, where a token that is no longer valid counts as none. */
export function isVisitor({ tokens }: VisitorDeps, request: HttpRequest, route: FnRoute): boolean {
  try {
    return !hasCredential(route, request, tokens)
  } catch (error) {
    ignoreOperational(error)
    return true
  }
}

/** Throws `FndError` for an invalid token, if the call would silently change its meaning. */
export function isVisitorById(deps: VisitorDeps, request: HttpRequest, route: FnRoute): boolean {
  return hasOpenInvoke(route.fn, deps.routes.clusterVersion)
    ? isVisitor(deps, request, route)
    : !hasCredential(route, request, deps.tokens)
}

const noTriggerMessage =
  'This function has no trigger for a plain POST, so a call by its id needs a token; send one as ' +
  '"Authorization: Bearer <token>"'

/**
 * An id is no credential, so a visitor's call by id becomes a POST to one of the function's
 * triggers. Returns undefined if the function is open as in Fn, and throws `FndError` if it has no
 * such trigger.
 */
export function addressForVisitor(
  { routes, tokens }: VisitorDeps,
  request: HttpRequest,
  route: FnRoute,
): TriggerAddress | undefined {
  const { app, fn } = route
  if (hasOpenInvoke(fn, routes.clusterVersion)) return undefined
  for (const trigger of routes.triggersOf(fn.id)) {
    const { source, path } = plainPaths.getOrInsertComputed(trigger, plainPathOf)
    if (path === '') continue
    const exact = routes.fnBySource(app, source)
    const found =
      exact === undefined
        ? routes.fnByPath(app, 'POST', path)
        : { route: exact, prefix: undefined, parameters: '' }
    // The trigger may refuse POST, or another function may have a more specific one.
    if (found?.route.fn.id !== fn.id) continue
    const basePath = `/t/${app.name}`
    const url = request.url.slice(0, pathStart(request.url)) + basePath + path
    return { found: { ...found, route }, basePath, url }
  }
  // A token of another role or app gets its own, more precise refusal.
  for (const text of credentialsOf(request.headers)) tokens.callerOf(text, app.name, request)
  throw new FndError('call-key-required', { message: noTriggerMessage })
}

/** The shortest path of a trigger, and the same as in a URL. Both are `''` if it has parameters. */
interface PlainPath {
  readonly source: string
  readonly path: string
}

const plainPaths = new WeakMap<Trigger, PlainPath>()

function plainPathOf(trigger: Trigger): PlainPath {
  if (trigger.source.includes('/:')) return { source: '', path: '' }
  const source = trigger.source.replace(/\/\*$/, '') || '/'
  return { source, path: encodeURI(source.toWellFormed()).replace(/[?#]/g, encodeURIComponent) }
}

/** Keeps a call that a visitor has chosen to queue from the function's handler for messages. */
export function markAsVisitors({ fields }: Pick<IncomingHead, 'fields'>): void {
  fields.push(visitorHeader, '1')
}

const senderNames: readonly unknown[] = ['host', 'fnd-client-address', ...forwardedNames]

/**
 * Rewrites the header lines of a call in a visitor's batch, as for a single call by id. `trigger`
 * is the request that the batch itself would be, and undefined if the function is open as in Fn.
 */
export function linesInVisitorsBatch(lines: string, trigger: TriggerRequest | undefined): string {
  const marked = `${lines}${visitorHeader}: 1\r\n`
  if (trigger === undefined) return marked
  const own = [...marked.matchAll(/([^:]+): ([^\r]*)\r\n/g)].flatMap(line => line.slice(1))
  const ofSender = trigger.fields.filter((_, at, all) => senderNames.includes(all[at - (at % 2)]))
  return contractLines({ ...trigger, fields: [...own, ...ofSender] })
}
