/** Functions named after methods, `GET`, `POST` …, as Next.js, SvelteKit and Astro have them. */
const names = ['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE', 'OPTIONS'] as const

type Handler = (first: unknown, second: unknown) => unknown
export type Methods = Readonly<Partial<Record<string, Handler>>>

export function isMethods(exports: Readonly<Record<string, unknown>>): boolean {
  return [...names, 'ALL'].some(name => typeof exports[name] === 'function')
}

export function methodsCaller(methods: Methods): (...args: unknown[]) => unknown {
  const allowed = names.filter(name => methods[name] !== undefined)
  const allow = [...allowed, ...(methods.HEAD === undefined && methods.GET ? ['HEAD'] : [])]
  return (request, env) => {
    const { method } = request as Request
    const own = methods[method] ?? (method === 'HEAD' ? methods.GET : undefined)
    const handler = own ?? methods.ALL ?? methods.fallback
    if (handler === undefined) {
      const status = method === 'OPTIONS' ? 204 : 405
      return new Response(null, { status, headers: { allow: allow.join(', ') } })
    }
    return takesEvent(handler)
      ? handler(eventOf(request as Request, env), undefined)
      : handler(withUrl(request as Request), { params: paramsOf(request as Request) })
  }
}

/** SvelteKit and Astro hand over one object instead of the request. */
function takesEvent(handler: Handler): boolean {
  const text = Function.prototype.toString.call(handler)
  if (/^[^(]*\(\s*(?:event|context|ctx)\d*\s*\)/.test(text)) return true
  const [, parts = ''] = /^[^(]*\(\s*\{([^}]*)\}/.exec(text) ?? []
  return /\b(?:request|url|params|cookies|locals|platform)\b/.test(parts)
}

function paramsOf({ headers }: Request): Record<string, string> {
  return Object.fromEntries(new URLSearchParams(headers.get('fnd-params') ?? ''))
}

function eventOf(request: Request, env: unknown): object {
  return {
    request,
    url: new URL(request.url),
    params: paramsOf(request),
    locals: {},
    platform: { env },
    fetch,
  }
}

/** Next.js gives the address as an object besides. */
function withUrl(request: Request): Request {
  return Object.defineProperty(request, 'nextUrl', { get: () => new URL(request.url) })
}
