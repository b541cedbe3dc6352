/** Restores the client's address and URL, which a server on a Unix socket cannot see. */

/** The address from which fnd was called. */
export function peerOf(forwardedFor: string | null | undefined): string | undefined {
  return forwardedFor?.slice(forwardedFor.lastIndexOf(',') + 1).trim()
}

/** Gives `url` the caller's scheme and host. In place: a copy could not be upgraded. */
export function withOriginalUrl(request: Request): Request {
  const value = request.headers.get('fnd-url')
  return value === null ? request : Object.defineProperty(request, 'url', { value })
}
