/** Handlers named after methods (`GET`, `POST` …), as in Next.js, SvelteKit and Astro. */

import { builtins } from '#builtins'
import type { CookieInit, CookieJar } from '../builtins.ts'
import { peerOf } from '../caller.ts'
import { isNetlify, runInNetlifyContext } from '../platforms/netlify.ts'
import { waitUntil } from '../stops/stopping.ts'
import { redirectResponse, responseIn } from './responses.ts'

const names = ['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE', 'OPTIONS'] as const

type Handler = (first: unknown, second: unknown) => unknown
type Methods = Readonly<Partial<Record<string, Handler>>>

/** Undefined where none is exported. Cloudflare Pages names them `onRequestGet` and so on. */
export function methodsOf(exports: Readonly<Record<string, unknown>>): Methods | undefined {
  const methods = { ...exports }
  for (const [name, value] of Object.entries(exports)) {
    if (!name.startsWith('onRequest')) continue
    const chain = [value].flat() as Handler[]
    methods[name.slice('onRequest'.length).toUpperCase() || 'ALL'] ??= pagesHandler(chain)
  }
  const isAny = [...names, 'ALL'].some(name => typeof methods[name] === 'function')
  return isAny ? (methods as Methods) : undefined
}

const pagesHandlers = new WeakSet<Handler>()

/** `next()` calls the rest of the chain, which ends in a 404 because there is no static site. */
function pagesHandler([first, ...rest]: readonly Handler[]): Handler {
  if (first === undefined) return () => new Response('Not found', { status: 404 })
  const following = pagesHandler(rest)
  const handler: Handler = given => {
    const event = given as { request: Request }
    const next = async (request = event.request) => following({ ...event, request }, undefined)
    return first({ ...event, next }, undefined)
  }
  pagesHandlers.add(handler)
  return handler
}

/** Adapts a default export that takes an event object with the request in it. */
export function eventCaller(handler: Handler): Handler {
  return (request, env) => callWithEvent(handler, request as Request, env, false)
}

/** Adapts a default export that takes the request. Netlify passes a context instead of `env`. */
export function requestCaller(call: (...args: unknown[]) => unknown): typeof call {
  const text = builtins.sourceOf(call)
  const namesContext =
    /^[^(]*\([\w$]+,\s*(?:(?:context|ctx)\b|\{[^}]*\b(?:params|ip|geo|cookies)\b)/
  if (namesContext.test(text) || (isNetlify() && !/^[^(]*\([\w$]+,\s*env\b/.test(text))) {
    return eventCaller(event => {
      const { request } = event as { request: Request }
      return runInNetlifyContext(request, event as object, () => call(request, event))
    })
  }
  if (!/\b(?:nextUrl|cookies)\b/.test(text)) return call
  return (request, ...rest) => call(Object.defineProperties(request, nextFields), ...rest)
}

export function methodsCaller(methods: Methods, entry: string): (...args: unknown[]) => unknown {
  const allowed = names.filter(name => methods[name] !== undefined)
  const allow = [...allowed, ...(methods.HEAD === undefined && methods.GET ? ['HEAD'] : [])]
  // Astro's endpoints are the files below `pages`; SvelteKit's are named `+server`.
  const isAstro = /(?:^|\/)pages\/[^+]*$/.test(entry)
  const withEvent = new Set(
    Object.values(methods).filter(one => typeof one === 'function' && takesEvent(one)),
  )
  return (request, env) => {
    const { method } = request as Request
    const own = methods[method] ?? (method === 'HEAD' ? methods.GET : undefined)
    const handler = own ?? methods.ALL ?? methods.fallback
    if (handler === undefined) {
      const status = method === 'OPTIONS' ? 204 : 405
      return new Response(null, { status, headers: { allow: allow.join(', ') } })
    }
    return withEvent.has(handler)
      ? callWithEvent(handler, request as Request, env, isAstro)
      : handler(Object.defineProperties(request, nextFields), {
          params: paramsOf(request as Request),
        })
  }
}

/** SvelteKit and Astro hand over one object instead of the request. */
function takesEvent(handler: Handler): boolean {
  if (pagesHandlers.has(handler)) return true
  const text = builtins.sourceOf(handler)
  if (/^[^(]*\(\s*(?:event|context|ctx)\d*\s*\)/.test(text)) return true
  const [, parts = ''] = /^[^(]*\(\s*\{([^}]*)\}/.exec(text) ?? []
  return /\b(?:request|url|params|cookies|locals|platform|setHeaders|redirect)\b|Address/.test(
    parts,
  )
}

function paramsOf({ headers }: Request): Record<string, string> {
  return Object.fromEntries(new URLSearchParams(headers.get('fnd-params') ?? ''))
}

async function callWithEvent(
  handler: Handler,
  request: Request,
  env: unknown,
  isAstro: boolean,
): Promise<unknown> {
  const url = new URL(request.url)
  const jar = jarOf(request)
  const headers: Record<string, string> = {}
  const clientAddress = peerOf(request.headers.get('x-forwarded-for'))
  const event = {
    request,
    url,
    params: paramsOf(request),
    locals: {},
    data: {},
    env,
    platform: { env },
    waitUntil,
    ip: clientAddress,
    geo: {},
    fetch,
    cookies: isAstro ? wrapCookieValues(cookiesOf(jar, url)) : cookiesOf(jar, url),
    setHeaders: (more: object) => void Object.assign(headers, more),
    clientAddress,
    getClientAddress: () => clientAddress,
    redirect: redirectResponse,
  }
  const result = await (async () => handler(event, undefined))().catch(thrownResponse)
  const response = responseIn(result)
  const cookies = jar.toSetCookieHeaders()
  const more = Object.entries(headers)
  if (response === undefined || cookies.length + more.length === 0) return response ?? result
  // The handler may give the same response to other callers.
  const own = response.body === null ? response.clone() : response
  for (const [name, value] of more) own.headers.set(name, value)
  for (const line of cookies) own.headers.append('set-cookie', line)
  return own
}

/** SvelteKit's `redirect()` and `error()` throw their responses, as objects that are not errors. */
function thrownResponse(thrown: unknown): Response {
  const { status, location, body } = Object(thrown)
  if (!/^(?:Redirect|HttpError)$/.test(thrown?.constructor.name ?? '') || thrown instanceof Error) {
    throw thrown
  }
  return location ? redirectResponse(location, status) : Response.json(body, { status })
}

function jarOf({ headers }: Request): CookieJar {
  return builtins.cookieJar(headers.get('cookie') ?? '')
}

/** SvelteKit's `cookies`. They are `Secure` only over HTTPS, where a browser would keep them. */
function cookiesOf(jar: CookieJar, url: URL) {
  const defaults = { httpOnly: true, secure: url.protocol === 'https:' }
  // Netlify and Next.js also take the whole cookie as one object.
  const set = (name: string | CookieInit, value: unknown, options?: object) =>
    jar.set(
      typeof name === 'string' ? { ...defaults, ...options, name, value: String(value) } : name,
    )
  return {
    get: (name: string) => jar.get(name) ?? undefined,
    getAll: () => [...jar].map(([name, value]) => ({ name, value })),
    has: (name: string) => jar.has(name),
    set,
    delete: (name: string | CookieInit, options?: object) =>
      typeof name === 'string'
        ? set(name, '', { ...options, maxAge: 0 })
        : set(name.name, '', { ...name, maxAge: 0 }),
    serialize: (name: string, value: string, options?: object) =>
      builtins.cookieLine({ ...defaults, ...options, name, value }),
  }
}

/** Astro and Next.js wrap a cookie's value in an object. */
function wrapCookieValues(cookies: ReturnType<typeof cookiesOf>): object {
  const get = (name: string) => {
    const value = cookies.get(name)
    if (value === undefined) return undefined
    return { name, value, json: () => JSON.parse(value), number: () => Number(value) }
  }
  const set = (name: string, value: unknown, options?: object) =>
    cookies.set(name, typeof value === 'object' ? JSON.stringify(value) : value, {
      httpOnly: false,
      ...options,
    })
  return { ...cookies, get, set }
}

/** What Next.js adds to a request. */
const nextFields: PropertyDescriptorMap = {
  nextUrl: {
    get(this: Request) {
      return new URL(this.url)
    },
  },
  cookies: {
    get(this: Request) {
      return wrapCookieValues(cookiesOf(jarOf(this), new URL(this.url)))
    },
  },
}
