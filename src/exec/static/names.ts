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
/** Documents and downloads are named by people, and must be gone once they are deleted. */
const assets = /\.(?:m?js|css|map|wasm|woff2?|[ot]tf|eot|svg|png|jpe?g|gif|webp|avif|ico)$/
const buildDirs = /\/(?:assets|_nuxt)\/(?:(?:chunks|js|css)\/)?[^/]+$/

/**
 * Whether the name contains a hash of the content. A browser keeps such a file for a year, so a
 * name that a person may have chosen does not count.
 */
export function isHashed(path: string): boolean {
  if (path.endsWith('.html')) return false
  if (hashedDirs.test(path)) return true
  if (!assets.test(path)) return false
  if (hexHash.test(path)) return true
  const hash = shortHash.exec(path)?.[1] ?? ''
  if (buildDirs.test(path) && code.test(path) && /.[A-Z]/.test(hash)) return true
  const isGenerated = buildDirs.test(path) || (code.test(path) && /^[A-Z2-7]+$/.test(hash))
  return isGenerated && /[A-Z]/.test(hash) && !words.test(hash)
}

/** Also true for a chunk whose hash looks like a word, which an open page needs just as much. */
export function mayBeHashed(path: string): boolean {
  if (isHashed(path)) return true
  const hash = code.test(path) ? shortHash.exec(path)?.[1] : undefined
  return hash !== undefined && (buildDirs.test(path) || /[A-Z\d]/.test(hash))
}
