/** The view and its filters, as they are kept in the URL's fragment. Pure. */

export type Params = Readonly<Record<string, string | number | undefined>>

export interface Route {
  readonly path: readonly string[]
  readonly params: Readonly<Record<string, string | undefined>>
}

function decode(segment: string): string {
  try {
    return decodeURIComponent(segment)
  } catch {
    return segment
  }
}

export function parseRoute(hash: string): Route {
  const [, path = '', query = ''] = /^#?([^?]*)\??(.*)$/s.exec(hash) ?? []
  const given = [...new URLSearchParams(query)].filter(([, value]) => value !== '')
  return { path: path.split('/').filter(Boolean).map(decode), params: Object.fromEntries(given) }
}

/** Leaves out empty values. Slashes stay readable. */
export function queryText(params: Params): string {
  const given = Object.entries(params).filter(([, value]) => value !== undefined && value !== '')
  const text = new URLSearchParams(Object.fromEntries(given) as Record<string, string>).toString()
  return text && `?${text.replaceAll('%2F', '/')}`
}

export function href(path: readonly string[], params: Params = {}): string {
  return `#/${path.map(encodeURIComponent).join('/')}${queryText(params)}`
}

/** `name` is `app/function`. */
export function fnHref(name: string, params: Params = {}): string {
  return href(['functions', ...name.split('/')], params)
}

export function appHref(name: string, params: Params = {}): string {
  return href(['apps', name], params)
}

/** `name` is `app/function`. */
export function appOf(name: string): string {
  return name.replace(/\/.*/s, '')
}
