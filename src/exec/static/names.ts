/** What the path of a request or a file says about it. Pure. */

/** The files that a path may stand for, in order. It starts with `/`, and so do they. */
export function candidatesOf(path: string): string[] {
  return path.endsWith('/') ? [`${path}index.html`] : [path, `${path}.html`]
}

/** A missing script or image must get 404, not the page of a single-page app. */
export function asksForPage(path: string, accept: string): boolean {
  return accept.includes('text/html') || !/\.\w+$/.test(path)
}

const hashedDirs = /\/(?:_astro|_next\/static|_app\/immutable)\//
/** As webpack, Parcel and Hugo write it. A date is no hash. */
const hexHash = /[/._-](?=\d*[a-f])(?=[a-f]*\d)[\da-f]{8,64}(?:\.[a-z]\w*)+$/
/** As Vite, Rollup and esbuild write it. */
const shortHash = /(?:[.-]|\/_nuxt\/)([\w-]{8})(?:\.chunk)?\.\w+(?:\.map)?$/
/** Such as `SemiBold`, `IMG_2041` and `1200x630`. */
const words = /^(?:[A-Z]?[a-z]{2,}|[A-Z]{2,}(?![a-z])|[_-])*(?:[A-Za-z]?[\dx_-]+)?$/
const code = /\.(?:m?js|css)$/

/**
 * Whether the name contains a hash of the content. A browser keeps such a file for a year, so a
 * name that a person may have chosen does not count.
 */
export function isHashed(path: string): boolean {
  if (path.endsWith('.html')) return false
  if (hashedDirs.test(path) || hexHash.test(path)) return true
  const hash = shortHash.exec(path)?.[1] ?? ''
  if (/\/assets\/[^/]+$/.test(path) && code.test(path) && /.[A-Z]/.test(hash)) return true
  return /[A-Z]/.test(hash) && !words.test(hash)
}

/** Also true for a hash that happens to look like a word, which an open page needs just as much. */
export function mayBeHashed(path: string): boolean {
  const hash = shortHash.exec(path)?.[1]
  if (hash === undefined) return isHashed(path)
  return isHashed(path) || code.test(path) || (path.includes('/assets/') && /[A-Z]/.test(hash))
}
