/** A request's URL relative to the path at which an app is mounted. */
export interface MountedUrl {
  /** Path and query as the app sees them. */
  readonly target: string
  /** The mount path that was removed, `''` for none. */
  readonly prefix: string
}

/**
 * Splits a trigger's URL at the mount path `prefix`. Without one, the whole path is the mount path,
 * and the app sees `/`.
 */
export function splitAtMountPath(url: string, prefix?: string): MountedUrl {
  const start = url.indexOf('/', 'https://'.length)
  if (start < 0) return { target: '/', prefix: '' }
  const mountPath = prefix ?? url.slice(start).replace(/\?.*/, '')
  const below = url.slice(start + mountPath.length)
  return { target: url[start + mountPath.length] === '/' ? below : `/${below}`, prefix: mountPath }
}
