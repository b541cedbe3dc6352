/** Restores the client's address and URL, which a server on a Unix socket cannot see. */

/** The address from which fnd was called. */
export function peerOf(forwardedFor: string | null | undefined): string | undefined {
  return forwardedFor?.slice(forwardedFor.lastIndexOf(',') + 1).trim()
}

/** Gives `url` the caller's scheme and host. In place: a copy could not be upgraded. */
export function withOriginalUrl(request: Request): Request {
  const value = request.headers.get('fnd-url')
  return value === null ? request : Object.defineProperty(request, 'url', { value })
}

/** The address of the only visitor that a connection from fnd has had, or `shared`. */
const soleVisitors = new WeakMap<object, string | undefined>()
const shared = 'shared'

/**
 * Returns a socket that never has another visitor's `remoteAddress`, because code may read that
 * long after the response. fnd reuses its connections. Once one has had two visitors, its socket
 * has no address, and each request gets a view of it.
 */
export function socketOfVisitor<Socket extends object>(
  socket: Socket,
  address: string | undefined,
): Socket {
  if (!soleVisitors.has(socket)) assignVisitor(socket, address)
  const visitor = soleVisitors.get(socket)
  if (visitor === address) return socket
  if (visitor !== shared) assignVisitor(socket, shared)
  // Methods and accessors run on the socket itself, which may have private fields.
  return new Proxy(socket, {
    get(target, name) {
      if (name === 'remoteAddress') return address
      const value: unknown = Reflect.get(target, name)
      const isMethod = typeof value === 'function' && name !== 'constructor'
      return isMethod ? value.bind(target) : value
    },
    set: (target, name, value) => Reflect.set(target, name, value),
  })
}

function assignVisitor(socket: object, visitor: string | undefined): void {
  soleVisitors.set(socket, visitor)
  const value = visitor === shared ? undefined : visitor
  Object.defineProperty(socket, 'remoteAddress', { value, configurable: true })
}
