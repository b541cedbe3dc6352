/** A request's URL relative to the address at which an app is mounted. */
export interface OwnAddress {
  /** Path and query as the app sees them. */
  readonly target: string
  /** The path that was cut off, `''` for none. */
  readonly prefix: string
}

/**
 * Splits a trigger's URL. `prefix` is the part of its path that is the app's address; without one
 * the whole path is, and the app sees `/`.
 */
export function belowAddress(url: string, prefix?: string): OwnAddress {
  const start = url.indexOf('/', 'https://'.length)
  if (start < 0) return { target: '/', prefix: '' }
  const address = prefix ?? url.slice(start).replace(/\?.*/, '')
  const below = url.slice(start + address.length)
  return { target: url[start + address.length] === '/' ? below : `/${below}`, prefix: address }
}
