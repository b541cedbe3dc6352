/** Lets Node's `fetch` reach a function's own servers, which listen on sockets instead of ports. */
import type { ServerInterceptor } from '../listen.ts'

type AgentClass = new (options: { connect: { socketPath: string } }) => object

/** Must run before the function's code, which may set another global dispatcher. */
export function interceptOwnPorts(interceptor: ServerInterceptor): void {
  const { fetch } = globalThis
  // This loads undici. Node exports no `Agent`, but the default dispatcher is one.
  void new Headers()
  const keys = [2, 1].map(version => Symbol.for(`undici.globalDispatcher.${version}`))
  const key = keys.find(one => one in globalThis)
  if (key === undefined) return
  const standard: object = Reflect.get(globalThis, key)
  const agents = new Map<string, object>()
  globalThis.fetch = ((input: string | URL | Request, init?: RequestInit) => {
    const socketPath = interceptor.socketOfUrl(input)
    // The function's own dispatcher may be a guard against local addresses, so it is not bypassed.
    if (socketPath === undefined || Reflect.get(globalThis, key) !== standard)
      return fetch(input, init)
    const Agent = standard.constructor as AgentClass
    const dispatcher = agents.get(socketPath) ?? new Agent({ connect: { socketPath } })
    agents.set(socketPath, dispatcher)
    return fetch(input, { dispatcher, ...init } as RequestInit)
  }) as typeof fetch
}
