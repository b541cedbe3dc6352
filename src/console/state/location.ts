/** The current route. */
import { signal } from '@preact/signals'
import { href, type Params, parseRoute } from '../lib/route.ts'

export const route = signal(parseRoute(''))

/** Returns the code of a one-time link, which must not stay in the address or the history. */
export function readLocation(): string | undefined {
  const code = /^#login=(.*)/.exec(location.hash)?.[1]
  if (code !== undefined) history.replaceState(null, '', '#/')
  route.value = parseRoute(location.hash)
  return code
}

/** The address of this view with some parameters changed. */
export function hrefWith(changes: Params): string {
  return href(route.value.path, { ...route.value.params, ...changes })
}

/** Changes filters without an entry in the history, and returns to the first page. */
export function setFilter(changes: Params): void {
  history.replaceState(null, '', hrefWith({ offset: '', cursor: '', line: '', ...changes }))
  readLocation()
}
