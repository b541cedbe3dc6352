import type { WithDroppedRule } from './dropped-rule.ts'

/** The manifest of a static site: files that the node serves itself. */
export interface SiteManifest extends WithDroppedRule {
  readonly version: 1
  readonly kind: 'static'
}

/** The site's files in its bundle. Compressed copies are in a directory named after the coding. */
export const siteDir = 'site'
/** The directory with an empty marker for each site file that a build tool named by its content. */
export const immutableDir = 'immutable'

/** The rules at the top of a site, which are not served. */
export const headersFile = '_headers'
export const redirectsFile = '_redirects'

export function isHiddenPath(path: string): boolean {
  return /(?:^|\/)\.(?!well-known(?:\/|$))/.test(path)
}
