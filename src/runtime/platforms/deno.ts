/**
 * The part of the `Deno` global that HTTP functions use. Only code that names it gets it, since
 * packages take its presence for the whole runtime.
 */
import { peerOf } from '../caller.ts'
import { upgradeWebSocket } from '../forms/websocket.ts'

type Handler = (request: Request, info: object) => unknown

interface ServeOptions {
  readonly port?: number
  readonly handler?: Handler
  readonly onListen?: (address: object) => void
  readonly onError?: (error: unknown) => unknown
}

const env = {
  get: (name: string) => process.env[name],
  has: (name: string) => name in process.env,
  set: (name: string, value: string) => void Reflect.set(process.env, name, value),
  toObject: () => ({ ...process.env }),
}

/** Resolves when the code calls `Deno.serve`, to a module that exports the same as an app. */
export function installDeno(): Promise<{ readonly default: object }> {
  const served = Promise.withResolvers<{ default: object }>()
  const serve = (...args: (Handler | ServeOptions)[]) => {
    const options = args.find(one => typeof one === 'object') ?? {}
    const handler = args.find(one => typeof one === 'function') ?? options.handler
    if (handler === undefined) throw new TypeError('Deno.serve needs a handler')
    const addr = { transport: 'tcp', hostname: '0.0.0.0', port: options.port ?? 8000 }
    const fetch = (request: Request) => {
      const hostname = peerOf(request.headers.get('x-forwarded-for')) ?? ''
      const info = { remoteAddr: { ...addr, hostname, port: 0 } }
      return Promise.try(handler, request, info).catch(options.onError)
    }
    served.resolve({ default: { port: addr.port, fetch } })
    options.onListen?.(addr)
    // The server runs until its instance is stopped.
    return { addr, finished: new Promise(() => undefined) }
  }
  const files = {
    cwd: () => process.cwd(),
    readFile: (path: string | URL) => Bun.file(path).bytes(),
    readTextFile: (path: string | URL) => Bun.file(path).text(),
  }
  Object.assign(globalThis, { Deno: { serve, upgradeWebSocket, env, ...files } })
  return served.promise
}
