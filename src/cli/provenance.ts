/** Tells fnd's responses from those of a function, a proxy or another program at the same URL. */
import { CliError } from '../base/cli-error.ts'
import { clusterVersionHeader } from '../model/access.ts'
import { hasCode } from './server-errors.ts'

/** No release has this route, and all report that with the same code. */
export const probePath = '/fnd/v1/probe'

/** From this cluster version on, every member marks every response of its API. */
const markedSince = 7

/**
 * The cluster version that the response shows, 0 if it is an older fnd's, and undefined if it shows
 * nothing. A function can send any header, but cannot remove the id that fnd adds to its response.
 */
export function versionShownBy({ headers }: Response): number | undefined {
  if (headers.has('fn-call-id')) return undefined
  if (headers.has(clusterVersionHeader)) return Number(headers.get(clusterVersionHeader))
  return headers.has('fnd-applied-index') ? 0 : undefined
}

/** Like `versionShownBy`, for the response to `probePath`. */
export async function versionOfProbe(response: Response): Promise<number | undefined> {
  const version = versionShownBy(response)
  if (version !== undefined || response.status !== 404 || response.headers.has('fn-call-id')) {
    return version
  }
  const body: unknown = await response.json().catch(() => undefined)
  return Object(body).code === 'path-not-found' ? 0 : undefined
}

/** Whether a server of this version would have marked the response, and did not. */
export function lacksMark({ headers }: Response, version: number): boolean {
  return version >= markedSince && !headers.has(clusterVersionHeader)
}

export function notFndError(url: string, response: Response): CliError {
  if (response.headers.has('fn-call-id')) {
    return new CliError('failed', `an app responded at ${url}, instead of fnd's admin API`, {
      hint: "the app has this host name; use the server's IP address or another of its names",
    })
  }
  const moved = response.redirected ? `; it redirects to ${new URL(response.url).origin}` : ''
  return new CliError('failed', `${url} does not respond like an fnd server${moved}`, {
    hint: 'check --url (or FND_URL), and that a proxy passes /fnd and /v2 on to the admin API',
  })
}

/** Whether the server lacks the route, as one of an older release does. */
export function isUnknownRoute(error: unknown): boolean {
  return hasCode(error, 'path-not-found')
}

/** `purpose` follows "is too old", as in "for projects". */
export function tooOldError(url: string, purpose: string, advice?: string): CliError {
  const hint = advice ?? 'upgrade fnd on every node and retry'
  return new CliError('failed', `the server at ${url} is too old ${purpose}`, { hint })
}
