/** Lets a person open a private function in a browser, with a token as the password. */
import { FndError } from '../base/errors.ts'
import { wantsPage } from '../http/error-page.ts'
import type { HeaderReader, HttpRequest } from '../http/server/request.ts'
import { isPrivate, jwtKeySetting } from '../model/settings/settings.ts'
import type { FnRoute } from '../store/state/state.ts'
import { type CallTokens, checkInvokeKey } from './invoke-key.ts'
import type { HeaderPairs } from './response-headers.ts'

/** A token of another app gets 401 too: after a 403, the browser would never ask again. */
class PasswordRequired extends FndError {
  readonly appName: string

  constructor(appName: string, refusal: FndError) {
    const advice = 'This site is private. Enter any user name, and a token as the password.'
    const isAbsent = refusal.code === 'call-key-required'
    super('call-key-required', { message: isAbsent ? advice : `${advice} ${refusal.message}` })
    this.appName = appName
  }
}

/** Like `checkInvokeKey`, but its refusal makes a browser ask for a password. */
export function checkVisitor(
  route: FnRoute,
  request: HttpRequest,
  tokens: CallTokens,
): string | undefined {
  try {
    return checkInvokeKey(route, request, tokens)
  } catch (error) {
    const { annotations } = route.fn
    const isRefusal = error instanceof FndError && (error.status === 401 || error.status === 403)
    // A JWT needs the header that the password would take.
    const takesPassword = isPrivate(annotations) && !(jwtKeySetting in annotations)
    if (!isRefusal || !takesPassword || !isVisitor(request.headers)) throw error
    throw new PasswordRequired(route.app.name, error)
  }
}

/** A browser reuses a password within a realm, so each app has its own. */
export function promptHeaders(error: FndError): HeaderPairs {
  if (!(error instanceof PasswordRequired)) return []
  const realm = `app ${encodeURIComponent(error.appName)}: a token is the password`
  return [['WWW-Authenticate', `Basic realm="${realm}"`]]
}

/**
 * Whether a browser asks for a page, or for something that a page of the same site needs. Outside
 * the directory of the first page, it sends the password only after a challenge.
 */
function isVisitor(headers: HeaderReader): boolean {
  const authorization = headers.get('authorization') ?? 'Basic '
  // A script that sends a token of its own handles the refusal itself.
  if (headers.has('fnd-invoke-key') || !/^basic /i.test(authorization)) return false
  if (wantsPage(headers.get('accept')) || headers.get('sec-fetch-mode') === 'navigate') return true
  const site = headers.get('sec-fetch-site')
  if (site !== null) return site === 'same-origin' || site === 'none'
  // Plain HTTP and WebSockets lack that header. Every browser's user agent names Gecko.
  if (!headers.get('user-agent')?.includes('Gecko')) return false
  const page = headers.get('origin') ?? headers.get('referer')
  return page === null || URL.parse(page)?.host === headers.get('host')
}
