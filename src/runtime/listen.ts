/**
 * Intercepts servers that the function starts itself. Each gets a Unix socket instead of its port,
 * so that instances do not collide, and fnd calls it as any reverse proxy would. Port 0 stays a
 * real port, since it cannot collide.
 */

import type { AsyncLocalStorage } from 'node:async_hooks'
import { chmodSync, existsSync, linkSync, symlinkSync } from 'node:fs'
import type { IncomingMessage, RequestListener, Server, ServerResponse } from 'node:http'
import type { ListenOptions } from 'node:net'
import { dirname, join } from 'node:path'
import { endQuery } from '../http/runtime-protocol.ts'
import { admitsNode, ownResponseTo } from './admission.ts'
import { peerOf, socketOfVisitor, withOriginalUrl } from './caller.ts'
import { catchHandlerErrors, serverPrototypes } from './node-errors.ts'
import { followHandler } from './stops/node-handlers.ts'
import { pendingWork } from './stops/pending-work.ts'
import { runningHandlers } from './stops/running.ts'

const socketName = 'http.sock'
const fndPath = /^\/(?:t|r|invoke|v[12]|fnd)\//

export interface InterceptorOptions {
  /** Path of the socket that fnd looks for. */
  readonly listener: string
  readonly calls: AsyncLocalStorage<string>
  /** Called when a call has finished. */
  readonly onCallFinished: (callId: string) => void
  /** Called before a server of `node:http` or `node:https` listens. */
  readonly adaptServer: (server: Server) => void
}

/** An exported server: a Node server or request listener, or a function that makes it listen. */
export type ServerForm =
  { readonly listener: RequestListener | Server } | { readonly listen: (port: number) => void }

type Options = Record<string, unknown>

export class ServerInterceptor {
  readonly #options: InterceptorOptions
  #resolveBegun: (() => void) | undefined
  /** Settles when a server listens. */
  readonly begun = new Promise<void>(resolve => {
    this.#resolveBegun = resolve
  })
  #hasBegun = false
  #isIgnoring = false
  #hasHttp = false
  #count = 0
  /** The socket of the first server on each port. */
  readonly #sockets = new Map<number, string>()
  /** The socket of the first server that is not a preload's. */
  #first: string | undefined
  #published: string | undefined

  constructor(options: InterceptorOptions) {
    this.#options = options
  }

  get hasBegun(): boolean {
    return this.#hasBegun
  }

  get hasDefaultPort(): boolean {
    return this.#sockets.has(Number(process.env.PORT))
  }

  /** Servers that start meanwhile, such as a preload's for metrics, get no calls. */
  async ignoreServersOf(load: () => Promise<unknown>): Promise<void> {
    this.#isIgnoring = true
    await load()
    this.#isIgnoring = false
  }

  #begin(path: string): void {
    if (path !== this.#first) return
    this.#hasBegun = true
    this.#resolveBegun?.()
  }

  /** Publishes to fnd the server on `$PORT`, or else the first one. */
  publish(): void {
    const { listener } = this.#options
    const wanted = this.#sockets.get(Number(process.env.PORT)) ?? ''
    this.#published = existsSync(wanted) ? wanted : (this.#first ?? '')
    linkSync(this.#published, join(dirname(listener), socketName))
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
    const path = isLocal || isOwnHostName(host) ? this.#sockets.get(Number(port)) : undefined
    // The main server often has fnd's own port, at which the code calls other functions.
    return path === this.#published && mayBeFnd ? undefined : path
  }

  /** Intercepts `Bun.serve`. */
  installBun(): void {
    const serve = Bun.serve
    const replaced = (given: Options) => {
      const port = Number(given.port ?? process.env.PORT ?? 3000)
      if (given.unix !== undefined || port === 0) return serve(given as never)
      const unix = this.#allocateSocket(port)
      const { port: _, hostname = 'localhost', tls: __, ...options } = given
      const server = serve({ ...this.#wrapHandlers(options), idleTimeout: 0, unix } as never)
      const host = /^[^[].*:/.test(String(hostname)) ? `[${hostname}]` : hostname
      const reload = server.reload.bind(server)
      Object.defineProperties(server, {
        reload: { value: (next: Options) => reload(this.#wrapHandlers(next) as never) },
        requestIP: { value: requestIP },
        port: { value: port },
        hostname: { value: hostname },
        url: { value: new URL(`http://${host}:${port}/`) },
      })
      pendingWork.ignoreServer(server)
      this.#begin(unix)
      return server
    }
    Bun.serve = replaced as unknown as typeof Bun.serve
  }

  /** Intercepts `listen` of Node's HTTP servers. */
  installNode(): void {
    const { Agent, ServerResponse } = this.#loadHttp()
    acceptFakeSockets(ServerResponse.prototype)
    const interceptor = this
    const connect = Agent.prototype.createConnection
    Agent.prototype.createConnection = function (options, callback) {
      const path = interceptor.#socketAt(
        options.host,
        options.port,
        String(options.port) === process.env.PORT,
      )
      return connect.call(this, path === undefined ? options : { ...options, path }, callback)
    }
    for (const prototype of serverPrototypes()) this.#interceptListen(prototype)
  }

  #interceptListen(prototype: Server): void {
    const interceptor = this
    const listen = prototype.listen as (...args: unknown[]) => Server
    prototype.listen = function (this: Server, ...args: unknown[]) {
      const port = portOf(args)
      if (port === undefined || port === 0) return listen.apply(this, args)
      const callback = args.find(one => typeof one === 'function')
      return interceptor.#listen(this, port, options => listen.call(this, options, callback))
    } as typeof prototype.listen
  }

  /** Serves what the code exported and did not start. */
  serve(form: ServerForm): Promise<void> {
    if ('listen' in form) {
      form.listen(Number(process.env.PORT))
      return this.begun
    }
    const exported = form.listener
    const { createServer } = this.#loadHttp()
    const server = typeof exported === 'function' ? createServer(exported) : exported
    this.#listen(server, Number(process.env.PORT ?? 0), options => server.listen(options))
    return this.begun
  }

  #loadHttp(): typeof import('node:http') {
    const http = require('node:http') as typeof import('node:http')
    if (!this.#hasHttp) catchHandlerErrors(http)
    this.#hasHttp = true
    return http
  }

  #listen(server: Server, port: number, listen: (options: ListenOptions) => Server): Server {
    const path = this.#allocateSocket(port)
    const { calls, onCallFinished, adaptServer } = this.#options
    adaptServer(server)
    pendingWork.ignoreServer(server)
    const emit = server.emit.bind(server) as (event: string, ...args: unknown[]) => boolean
    server.emit = (event: string, ...args: unknown[]) => {
      if (event !== 'request' && event !== 'upgrade') return emit(event, ...args)
      // The second argument of `upgrade` is a socket.
      const [request, response] = args as [IncomingMessage, ServerResponse]
      if (!admitsNode(request, response)) return true
      const callId = (request.headers['fn-call-id'] ?? '') as string
      pendingWork.noteCall(callId)
      const forwardedFor = request.headers['x-forwarded-for'] as string | undefined
      const socket = socketOfVisitor(request.socket, peerOf(forwardedFor))
      if (socket !== request.socket) {
        // `client` is Node's deprecated name for the socket.
        Object.assign(request, { socket, client: socket })
        if (event === 'upgrade') args[1] = socket
        else Object.assign(response, { socket })
      }
      response.once('close', () => {
        onCallFinished(callId)
        if (event === 'request') followHandler(callId, request, response)
      })
      return calls.run(callId, emit, event, ...args)
    }
    server.address = () => ({ address: '0.0.0.0', family: 'IPv4', port })
    server.once('listening', () => {
      chmodSync(path, 0o666)
      this.#begin(path)
    })
    // Otherwise a worker of `node:cluster` would ask its primary for the socket.
    return listen({ path, exclusive: true })
  }

  #allocateSocket(port: number): string {
    this.#count += 1
    const path = join(dirname(this.#options.listener), `${this.#count}.sock`)
    if (!existsSync(this.#sockets.get(port) ?? '')) this.#sockets.set(port, path)
    // A server that only probed its port has closed again, and its socket is gone.
    if (!this.#isIgnoring && !existsSync(this.#first ?? '')) this.#first = path
    return path
  }

  #wrapHandlers(options: Options): Options {
    const notFound = () => new Response(null, { status: 404 })
    const routes = options.routes && { ...options.routes, [endQuery.path]: notFound }
    return {
      ...options,
      fetch: this.#wrap(options.fetch),
      routes: this.#wrap(routes),
    }
  }

  /** Wraps a handler, or each one in a table of paths or methods. */
  #wrap(route: unknown): unknown {
    if (typeof route === 'function') {
      const { calls } = this.#options
      const run = (request: Request, server: unknown) => route.call(server, request, server)
      return (request: Request, server: unknown) => {
        const own = ownResponseTo(request)
        if (own !== undefined) return own
        const callId = request.headers.get('fn-call-id') ?? ''
        pendingWork.noteCall(callId)
        const result = calls.run(callId, run, withOriginalUrl(request), server)
        if (result instanceof Promise) runningHandlers.addUntil(callId, result)
        return result
      }
    }
    if (typeof route !== 'object' || route === null) return route
    if (![Object.prototype, null].includes(Object.getPrototypeOf(route))) return route
    return Object.fromEntries(Object.entries(route).map(([name, one]) => [name, this.#wrap(one)]))
  }
}

/** The name of a sandbox leads to loopback. */
function isOwnHostName(host: unknown): boolean {
  return String(host).startsWith('fnd-') && host === require('node:os').hostname()
}

function requestIP({ headers }: Request): Bun.SocketAddress | null {
  const address = peerOf(headers.get('x-forwarded-for'))
  if (address === undefined) return null
  return { address, family: address.includes(':') ? 'IPv6' : 'IPv4', port: 0 }
}

/**
 * Lambda adapters write a response to an object that only resembles a socket. Node accepts that,
 * so the methods that Bun needs are added.
 */
function acceptFakeSockets(prototype: ServerResponse): void {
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
