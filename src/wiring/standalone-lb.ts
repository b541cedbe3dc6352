/** Composition of `fnd lb`: a balancer in front of plain servers, without a data directory. */

import { Elysia } from 'elysia'
import { makeAuthorize } from '../api/auth.ts'
import { errorResponseTo } from '../api/errors.ts'
import { type BalancedNodes, fnlbApi } from '../api/fnlb/api.ts'
import { makeNoRoute } from '../api/no-route.ts'
import { jsonResponse } from '../api/objects/json.ts'
import { pathOf, queryOf } from '../api/url.ts'
import { requestHeaderBytesDefault } from '../config.ts'
import { FndError, StartError } from '../errors.ts'
import type { Handler } from '../http/server/response.ts'
import { listenHttp } from '../http/server/server.ts'
import { HealthChecks, type HealthOptions } from '../lb/standalone/health.ts'
import { ReverseProxy } from '../lb/standalone/proxy.ts'
import { Upstreams } from '../lb/standalone/upstreams.ts'
import type { Logger } from '../log.ts'
import type { FndNode } from '../node.ts'

export interface Listen {
  readonly host: string
  readonly port: number
}

export interface LbOptions {
  readonly nodes: readonly string[]
  readonly listen: Listen
  /** Undefined: `/1/lb` is served at `listen`. */
  readonly managementListen: Listen | undefined
  /** Undefined: `/1/lb` asks for none. */
  readonly token: string | undefined
  readonly health: HealthOptions
  /** How long requests may take to finish at a stop; 0: as long as they need. */
  readonly drainMs: number
}

export async function startLb(
  options: LbOptions,
  log: Logger,
): Promise<Pick<FndNode, 'stop' | 'closed'>> {
  const upstreams = new Upstreams()
  for (const node of options.nodes) upstreams.add(node)
  const checks = new HealthChecks(upstreams, options.health, log)
  await checks.probeNew()
  const manage = management(options.token, {
    list: () => upstreams.list(),
    add: node => {
      upstreams.add(node)
      return checks.probeNew()
    },
    remove: node => upstreams.remove(node),
    samples: () => upstreams.samples(performance.now()),
  })
  const proxy = new ReverseProxy(upstreams, log)
  const apart = options.managementListen && (await serve(options.managementListen, log, manage))
  const front = await serve(options.listen, log, request => {
    const { url } = request
    const path = pathOf(url)
    if (apart === undefined && path.startsWith('/1/lb/')) return manage(request)
    const clientAddress = request.address
    return proxy.pass({ request, path, query: queryOf(url), clientAddress }).catch(error => {
      if (error instanceof FndError) return errorResponseTo(request, error)
      log.error({ err: error, path }, 'request failed')
      return errorResponseTo(request, new FndError('internal'))
    })
  })
  log.info({ url: front.url, management: (apart ?? front).url }, `fnd lb listens on ${front.url}`)
  const closed = Promise.withResolvers<void>()
  const stop = async () => {
    void apart?.server.stop()
    const drained = front.server.stop()
    await (options.drainMs > 0 ? Promise.race([drained, Bun.sleep(options.drainMs)]) : drained)
    checks[Symbol.dispose]()
    closed.resolve()
  }
  return { stop, closed: closed.promise }
}

async function serve({ host, port }: Listen, log: Logger, handle: Handler) {
  const server = await listenHttp({
    hostname: host,
    port,
    handle,
    idleMs: 0,
    headBytesMax: requestHeaderBytesDefault,
    onError: err => log.error({ err }, 'request failed'),
  }).catch(cause => {
    if (cause.code !== 'EADDRINUSE') throw cause
    throw new StartError(
      `port ${port} is in use: choose another with --listen. An fnd server on this host takes ` +
        'the port after its own for peers, unless it has --peer-listen',
      { cause },
    )
  })
  return { server, url: `http://${host.includes(':') ? `[${host}]` : host}:${server.port}` }
}

function management(token: string | undefined, nodes: BalancedNodes): Handler {
  const access = { isAuthOff: token === undefined, publicUrl: '', cors: { origins: [] } }
  const api = fnlbApi(nodes, makeAuthorize(access, token ?? ''))
  const noRoute = makeNoRoute(api, () => jsonResponse({ msg: 'unknown command' }, 404))
  const app = new Elysia({ handler: { standardHostname: false } })
    .onError(({ error, code, request }) => {
      if (error instanceof FndError) return errorResponseTo(request, error)
      return code === 'NOT_FOUND' ? noRoute(request) : undefined
    })
    .use(api)
  return request => app.fetch(request.toWeb())
}
