/** Tells fnd's responses from those of a function, a proxy or another program at the same URL. */
import { CliError } from '../../base/cli-error.ts'
import { clusterVersionHeader } from '../../model/access.ts'
import { floor } from '../../model/floor.ts'

/** No release has this route, and all report that with the same code. */
export const probePath = '/fnd/v1/probe'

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

export function tooOldError(url: string): CliError {
  const message = `the server at ${url} is too old for this client, which needs fnd ${floor.release} or later on every node`
  return new CliError('failed', message, {
    hint: "upgrade the server, or use the client of the server's release until then",
  })
}
