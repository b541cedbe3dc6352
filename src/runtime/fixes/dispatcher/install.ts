/** Makes the global `fetch` honour undici's dispatchers, which Bun ignores. */
import { type Dispatcher, globalDispatcher, ownDispatcherOf, requestKey } from './choice.ts'
import { fetchThrough } from './fetch.ts'

export function honourDispatchers(): void {
  const native = globalThis.fetch
  function fetch(input: string | URL | Request, init?: BunFetchRequestInit): Promise<Response> {
    const own = withoutSubstitute(ownDispatcherOf(input, init))
    const dispatcher = own ?? globalDispatcher()
    if (dispatcher === undefined) return native(input, init)
    if (/^(?:data|blob):/i.test(input instanceof Request ? input.url : String(input))) {
      return native(input, init)
    }
    // Code for both runtimes passes Bun's options and a dispatcher with the same meaning.
    const bunOption = own ? undefined : (['unix', 'proxy', 'tls'] as const).find(one => init?.[one])
    if (bunOption === undefined) return fetchThrough(dispatcher, input, init)
    // A Unix socket is no host that a proxy or a guard could be meant for.
    if (bunOption === 'unix') return native(input, init)
    const problem = `fetch cannot combine Bun's option "${bunOption}" with undici's global dispatcher`
    return Promise.reject(new TypeError(`${problem}. Pass a dispatcher instead of the option.`))
  }
  globalThis.fetch = Object.assign(fetch, native)
}

let hasWarned = false

/** The agents of Bun's substitute for undici are empty. Code that 0.8.0 stored passes them. */
function withoutSubstitute(dispatcher: Dispatcher | undefined): Dispatcher | undefined {
  if (dispatcher === undefined || typeof dispatcher.dispatch === 'function') return dispatcher
  const { constructor: type } = dispatcher
  if (!Object.values(process.getBuiltinModule('undici') ?? {}).includes(type)) return dispatcher
  if (!hasWarned) {
    console.warn(
      `fetch ignores the dispatcher ${type.name}, because the package undici was not deployed. ` +
        'Install it and deploy again, without --no-patch.',
    )
  }
  hasWarned = true
  return undefined
}

/** On Node, a `Request` and its copies keep the option `dispatcher`. */
export function keepDispatchersOfRequests(): void {
  const { prototype } = Request
  globalThis.Request = new Proxy(Request, {
    construct(target, args, newTarget) {
      const request = Reflect.construct(target, args, newTarget)
      return withDispatcher(request, ownDispatcherOf(args[0], args[1]))
    },
  })
  Reflect.defineProperty(prototype, 'constructor', { value: Request })
}

function withDispatcher(request: Request, dispatcher: unknown): Request {
  if (dispatcher === undefined) return request
  const clone = request.clone.bind(request)
  return Object.defineProperties(request, {
    [requestKey]: { value: dispatcher },
    clone: {
      value: () => withDispatcher(clone() as Request, dispatcher),
      configurable: true,
      writable: true,
    },
  })
}
