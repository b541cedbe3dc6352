/**
 * Cookies for Node, with the defaults and the format of Bun's `Cookie` and `CookieMap`. A function
 * therefore sends the same headers on both runtimes. Pure.
 */
import { unescape as decodeLeniently } from 'node:querystring'
import type { CookieInit, CookieJar } from '../builtins.ts'

const sameSiteNames = new Map(['Strict', 'Lax', 'None'].map(name => [name.toLowerCase(), name]))

/** Throws `TypeError` for a field that could add an attribute or a header. */
export function cookieLine(cookie: CookieInit): string {
  const { name, value, domain = '', path = '/', expires, maxAge, sameSite = 'lax' } = cookie
  const fields = {
    name: /^[!-:<>-~]+$/.test(name),
    domain: /^[\w.-]*$/.test(domain),
    path: /^[ -:=-~]*$/.test(path),
    sameSite: sameSiteNames.has(sameSite),
  }
  const [invalid] = Object.entries(fields).find(([, isValid]) => !isValid) ?? []
  if (invalid !== undefined) throw new TypeError(`Invalid ${invalid} of the cookie ${name}`)
  return [
    `${name}=${encodeURIComponent(value)}`,
    domain !== '' && `Domain=${domain}`,
    path !== '' && `Path=${path}`,
    expires !== undefined && `Expires=${dateOf(expires).toUTCString()}`,
    maxAge !== undefined && `Max-Age=${Math.trunc(maxAge)}`,
    cookie.secure && 'Secure',
    cookie.httpOnly && 'HttpOnly',
    cookie.partitioned && 'Partitioned',
    `SameSite=${sameSiteNames.get(sameSite)}`,
  ]
    .filter(Boolean)
    .join('; ')
}

/** A number is in seconds. */
function dateOf(expires: number | string | Date): Date {
  return new Date(typeof expires === 'number' ? expires * 1000 : expires)
}

export class NodeCookieJar implements CookieJar {
  #received: [name: string, value: string][]
  readonly #changed = new Map<string, { readonly value: string; readonly line: string }>()

  constructor(header: string) {
    this.#received = header.split(';').flatMap((pair): [string, string][] => {
      const at = pair.indexOf('=')
      const name = pair.slice(0, Math.max(at, 0)).trim()
      return name === '' ? [] : [[name, decodeLeniently(pair.slice(at + 1).trim())]]
    })
  }

  get(name: string): string | null {
    return [...this].find(([own]) => own === name)?.[1] ?? null
  }

  has(name: string): boolean {
    return this.get(name) !== null
  }

  set(cookie: CookieInit): void {
    const { name, value } = cookie
    const line = cookieLine(cookie)
    this.#received = this.#received.filter(([own]) => own !== name)
    this.#changed.delete(name)
    this.#changed.set(name, { value, line })
  }

  toSetCookieHeaders(): string[] {
    return Array.from(this.#changed.values(), ({ line }) => line)
  }

  /** A cookie that was set to the empty value counts as deleted. */
  *[Symbol.iterator](): Iterator<[string, string]> {
    for (const [name, { value }] of this.#changed) if (value !== '') yield [name, value]
    yield* this.#received
  }
}
