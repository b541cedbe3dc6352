/** Decides who gets `/metrics` and `/stats` without the usual check of a token. */
import { isLoopback } from '../../base/parse/address.ts'
import { isRelayed } from '../../gateway/forwarded.ts'
import { credentialsOf } from '../../gateway/invoke-key.ts'
import { callsBaseOf, clientAddress, type HttpRequest } from '../../http/server/request.ts'
import { includesRole } from '../../model/access.ts'
import type { Tokens } from './tokens.ts'

export interface ScraperDeps {
  readonly tokens: Pick<Tokens, 'findUnconfirmed'>
  /** Whether a request from loopback comes from the process of an app. */
  readonly isFromApp?: (request: HttpRequest) => boolean
}

export function mayScrape({ tokens, isFromApp }: ScraperDeps, request: HttpRequest): boolean {
  const isAtAdminAddress = callsBaseOf(request) !== undefined
  if (isAtAdminAddress) return true
  if (isLoopback(clientAddress(request)) && !isRelayed(request) && !isFromApp?.(request))
    return true
  // A node without a leader confirms no token, and that is when its metrics matter most.
  return credentialsOf(request.headers).some(text => {
    const token = tokens.findUnconfirmed(text)
    return token !== undefined && includesRole(token.role, 'read') && !token.app
  })
}
