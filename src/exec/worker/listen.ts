/**
 * Servers that the code starts itself. They ask for a port; here they get a socket of their
 * instance, so that many of them run beside each other, and fnd calls them as any proxy would.
 * Port 0 stays a real one, which cannot collide.
 */

import type { AsyncLocalStorage } from 'node:async_hooks'
import { chmodSync, existsSync, linkSync, symlinkSync } from 'node:fs'
import type { RequestListener, Server, ServerResponse } from 'node:http'
import { dirname, join } from 'node:path'
import { admits, admitsNode, recalled } from './admission.ts'
import { peerOf, withTypedUrl } from './caller.ts'

const socketName = 'http.sock'
const fndPath = /^\/(?:t|r|invoke|v[12]|fnd)\//

export interface ListeningOptions {
  /** Path of the socket that fnd looks for. */
  readonly listener: string
  readonly calls: AsyncLocalStorage<string>
  /** Told when a call has ended. */
  readonly ended: (callId: string) => void
}

/** An exported server: one of Node or its handler, or the way to make it listen. */
export type ServerForm =
  | { readonly listener: RequestListener | Server }
  | { readonly listen: (port: number) => void }

type Options = Record<string, unknown>

export class Listening {
  readonly #options: ListeningOptions
  readonly #begun = Promise.withResolvers<void>()
  #hasBegun = false
  #isAside = false
  #count = 0
  /** The socket of the first server on each port. */
  readonly #sockets = new Map<number, string>()
  /** The socket of the first server that is not a preload's. */
  #first: string | undefined
  #shown: string | undefined

  constructor(options: ListeningOptions) {
    this.#options = options
  }

  /** Settles when a server listens. */
  get begun(): Promise<void> {
    return this.#begun.promise
  }

  get hasBegun(): boolean {
    return this.#hasBegun
  }

  get hasDefaultPort(): boolean {
    return this.#sockets.has(Number(process.env.PORT))
  }

  /** Servers that start meanwhile, such as a preload's for metrics, get no calls. */
  async aside(load: () => Promise<unknown>): Promise<void> {
    this.#isAside = true
    await load()
    this.#isAside = false
  }

  #begin(path: string): void {
    if (path !== this.#first) return
    this.#hasBegun = true
    this.#begun.resolve()
  }

  /** Shows fnd the server on `$PORT`, else the first. */
  show(): void {
    const { listener } = this.#options
    const wanted = this.#sockets.get(Number(process.env.PORT)) ?? ''
    this.#shown = existsSync(wanted) ? wanted : (this.#first ?? '')
    linkSync(this.#shown, join(dirname(listener), socketName))
    symlinkSync(socketName, listener)
  }

  /** The socket behind a URL by which the code calls one of its own servers. */
  socketOfUrl(target: string | URL | Request): string | undefined {
    if (this.#sockets.size === 0) return undefined
    const url = target instanceof Request ? target.url : String(target)
    const [, host, port, path = ''] = /^http:\/\/([^/]+):(\d+)([/?#].*|$)/.exec(url) ?? []
    return this.#socketAt(host, port, fndPath.test(path))
  }

  #socketAt(host: unknown, port: unknown, mayBeFnd: boolean): string | undefined {
    const isLocal = /^(?:localhost|127\.0\.0\.1|0\.0\.0\.0|\[?::1\]?)$/.test(String(host))
    const path = isLocal ? this.#sockets.get(Number(port)) : undefined
    // The main server often has fnd's own port, at which the code calls other functions.
    return path === this.#shown && mayBeFnd ? undefined : path
  }

  /** Intercepts `Bun.serve`. */
  installBun(): void {
    const serve = Bun.serve
    const replaced = (given: Options) => {
      const port = Number(given.port ?? process.env.PORT ?? 3000)
      if (given.unix !== undefined || port === 0) return serve(given as never)
      const unix = this.#place(port)
      const { port: _, hostname = 'localhost', tls: __, ...options } = given
      const server = serve({ ...this.#withWrapped(options), idleTimeout: 0, unix } as never)
      const reload = server.reload.bind(server)
      Object.defineProperties(server, {
        reload: { value: (next: Options) => reload(this.#withWrapped(next) as never) },
        requestIP: { value: requestIP },
        port: { value: port },
        hostname: { value: hostname },
        url: { value: new URL(`http://${hostname}:${port}/`) },
      })
      this.#begin(unix)
      return server
    }
    Bun.serve = replaced as unknown as typeof Bun.serve
  }

  /** Intercepts `listen` of Node's HTTP servers. */
  installNode(): void {
    const {
      Agent,
      Server: Servers,
      ServerResponse,
    } = require('node:http') as typeof import('node:http')
    takeAnySocket(ServerResponse.prototype)
    const listening = this
    const connect = Agent.prototype.createConnection
    Agent.prototype.createConnection = function (options, told) {
      const path = listening.#socketAt(
        options.host,
        options.port,
        String(options.port) === process.env.PORT,
      )
      return connect.call(this, path === undefined ? options : { ...options, path }, told)
    }
    const listen = Servers.prototype.listen as (...args: unknown[]) => Server
    Servers.prototype.listen = function (this: Server, ...args: unknown[]) {
      const port = portOf(args)
      if (port === undefined || port === 0) return listen.apply(this, args)
      const told = args.find(one => typeof one === 'function')
      dropTls(this)
      return listening.#listen(this, port, (path: string) => listen.call(this, { path }, told))
    } as typeof Servers.prototype.listen
  }

  /** Serves what the code exported and did not start. */
  serve(form: ServerForm): Promise<void> {
    if ('listen' in form) {
      form.listen(Number(process.env.PORT))
      return this.begun
    }
    const exported = form.listener
    const { createServer } = require('node:http') as typeof import('node:http')
    const server = typeof exported === 'function' ? createServer(exported) : exported
    this.#listen(server, Number(process.env.PORT ?? 0), path => server.listen({ path }))
    return this.begun
  }

  #listen(server: Server, port: number, listen: (path: string) => Server): Server {
    const path = this.#place(port)
    const { calls, ended } = this.#options
    const emit = server.emit.bind(server) as (event: string, ...args: unknown[]) => boolean
    server.emit = (event: string, ...args: unknown[]) => {
      if (event !== 'request' && event !== 'upgrade') return emit(event, ...args)
      const [request, response] = args as [
        { headers: Record<string, string>; rawHeaders: string[]; socket: { destroy(): void } },
        { once(event: string, then: () => void): void },
      ]
      if (!admitsNode(request)) {
        request.socket.destroy()
        return true
      }
      const callId = request.headers['fn-call-id'] ?? ''
      const value = peerOf(request.headers['x-forwarded-for'])
      Object.defineProperty(request.socket, 'remoteAddress', { value, configurable: true })
      response.once('close', () => ended(callId))
      return calls.run(callId, emit, event, ...args)
    }
    server.address = () => ({ address: '0.0.0.0', family: 'IPv4', port })
    server.once('listening', () => {
      chmodSync(path, 0o666)
      this.#begin(path)
    })
    return listen(path)
  }

  #place(port: number): string {
    this.#count += 1
    const path = join(dirname(this.#options.listener), `${this.#count}.sock`)
    if (!existsSync(this.#sockets.get(port) ?? '')) this.#sockets.set(port, path)
    // A server that only tried its port is closed again, and its socket is gone.
    if (!this.#isAside && !existsSync(this.#first ?? '')) this.#first = path
    return path
  }

  #withWrapped(options: Options): Options {
    return {
      ...options,
      fetch: this.#wrapped(options.fetch),
      routes: this.#wrapped(options.routes),
    }
  }

  /** Wraps a handler, or each one in a table of paths or methods. */
  #wrapped(route: unknown): unknown {
    if (typeof route === 'function') {
      const { calls } = this.#options
      const run = (request: Request, server: unknown) => route.call(server, request, server)
      return (request: Request, server: unknown) => {
        if (!admits(request.headers)) return recalled()
        const callId = request.headers.get('fn-call-id') ?? ''
        return calls.run(callId, run, withTypedUrl(request), server)
      }
    }
    if (typeof route !== 'object' || route === null) return route
    if (![Object.prototype, null].includes(Object.getPrototypeOf(route))) return route
    return Object.fromEntries(
      Object.entries(route).map(([name, one]) => [name, this.#wrapped(one)]),
    )
  }
}

/** TLS ends at fnd, which calls in plain HTTP. Bun keeps a server's certificate under a symbol. */
function dropTls(server: Server): void {
  const key = Object.getOwnPropertySymbols(server).find(one => one.description === 'tls')
  if (key !== undefined) Reflect.set(server, key, null)
}

function requestIP({ headers }: Request): Bun.SocketAddress | null {
  const address = peerOf(headers.get('x-forwarded-for'))
  if (address === undefined) return null
  return { address, family: address.includes(':') ? 'IPv6' : 'IPv4', port: 0 }
}

/**
 * Adapters for Lambda write an answer to an object that only looks like a socket, which is enough
 * for Node.
 */
function takeAnySocket(prototype: ServerResponse): void {
  const assign = prototype.assignSocket
  prototype.assignSocket = function (this: ServerResponse, socket) {
    const given = socket as unknown as Record<string, unknown>
    for (const name of ['on', 'once', 'off', 'removeListener', 'emit']) {
      given[name] ??= () => socket
    }
    assign.call(this, socket)
  }
}

/** Undefined for a server that listens on a path, or on something that is open already. */
function portOf(args: readonly unknown[]): number | undefined {
  const [first] = args
  if (first === undefined || first === null || typeof first === 'function') return 0
  if (typeof first === 'object') {
    const { port, path, fd } = first as Options
    return typeof path === 'string' || typeof fd === 'number' ? undefined : Number(port ?? 0)
  }
  const port = Number(first)
  return Number.isInteger(port) && first !== '' ? port : undefined
}
