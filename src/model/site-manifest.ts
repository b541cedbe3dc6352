/** The manifest of a static site: files that the node serves itself. */
export interface SiteManifest {
  readonly version: 1
  readonly kind: 'static'
}

/** The site's files in its bundle. Compressed copies are in a directory named after the coding. */
export const siteDir = 'site'

export function isHiddenPath(path: string): boolean {
  return /(?:^|\/)\.(?!well-known(?:\/|$))/.test(path)
}
