/**
 * HTTPS with certificates that change. Bun cannot change those of a running server, so a successor
 * binds the same port (SO_REUSEPORT) and the old server finishes the requests that it has.
 */
import type { Bound, Server, ServerOptions } from './server.ts'

export interface ServedCertificate {
  readonly cert: string
  readonly key: string
  readonly names: readonly string[]
}

/** The old server goes on for so long, asking its clients to reconnect, before it closes. */
const handOverMs = 1000

export class TlsServer implements Bound {
  readonly #options: ServerOptions & { readonly http2: boolean }
  readonly #retiring = new Set<Server>()
  #isStopped = false
  bun: Server

  /** The first certificate is also for clients that ask for no name, or for an unknown one. */
  constructor(options: ServerOptions, certificates: readonly ServedCertificate[], http2: boolean) {
    this.#options = { ...options, http2, port: unusedPort(options), fetch: adapted(options.fetch) }
    this.bun = this.#serve(certificates)
  }

  use(certificates: readonly ServedCertificate[]): void {
    if (this.#isStopped) return
    const old = this.bun
    this.bun = this.#serve(certificates)
    this.#retiring.add(old)
    // Stopping at once would close busy keep-alive connections under their next request.
    old.reload({ ...this.#options, fetch: closing(this.#options.fetch) })
    setTimeout(() => void old.stop().then(() => this.#retiring.delete(old)), handOverMs).unref()
  }

  async stop(isForced?: boolean): Promise<void> {
    this.#isStopped = true
    await Promise.all([this.bun, ...this.#retiring].map(server => server.stop(isForced)))
  }

  #serve(certificates: readonly ServedCertificate[]): Server {
    const byName = new Map<string, Bun.TLSOptions>()
    for (const { cert, key, names } of certificates.toReversed()) {
      for (const serverName of names) byName.set(serverName, { cert, key, serverName })
    }
    const fallback = certificates.slice(0, 1).map(({ cert, key }) => ({ cert, key }))
    return Bun.serve({
      ...this.#options,
      tls: [...fallback, ...byName.values()],
      reusePort: true,
      maxRequestBodySize: Number.MAX_SAFE_INTEGER,
    })
  }
}

/** Throws when the port is taken: SO_REUSEPORT alone would share it with another fnd. */
function unusedPort({ hostname, port }: ServerOptions): number {
  using probe = Bun.listen({ hostname, port, exclusive: true, socket: { data: () => undefined } })
  return probe.port
}

function closing(fetch: ServerOptions['fetch']): ServerOptions['fetch'] {
  return async (request, server) => {
    const response = await fetch(request, server)
    if (!request.headers.has('upgrade')) response.headers.set('connection', 'close')
    return response
  }
}

function adapted(fetch: ServerOptions['fetch']): ServerOptions['fetch'] {
  return (request, server) => {
    const { headers, url } = request
    // The router misses the path behind a host of one or two characters.
    if (url[9] === '/' || url[10] === '/') {
      Object.defineProperty(request, 'url', { value: url.replace(/^https:\/\/[^/]+/, '$&:443') })
    }
    // HTTP/2 has no header for a body of unknown length; handlers look for that of HTTP/1.1.
    if (!headers.has('content-length') && request.body !== null) {
      headers.set('transfer-encoding', 'chunked')
    }
    return fetch(request, server)
  }
}
