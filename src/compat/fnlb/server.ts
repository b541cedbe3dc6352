/** Builds `fnd lb`: a load balancer in front of plain servers, without a data directory. */
import { Elysia } from 'elysia'
import { Authorizer } from '../../api/auth.ts'
import { errorResponseTo } from '../../api/errors.ts'
import { routerOf } from '../../api/handlers.ts'
import { makeNoRoute } from '../../api/not-found.ts'
import { jsonResponse } from '../../api/objects/json.ts'
import { FndError, StartError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { type Address, describeListen, formatAddress } from '../../base/parse/address.ts'
import { systemClock } from '../../base/time/clock.ts'
import { withTimeout } from '../../base/time/wait.ts'
import { defaultBytes, defaultMs } from '../../config/reader.ts'
import type { Handler } from '../../http/server/response.ts'
import { acceptWaitingConnections, listenHttp } from '../../http/server/server.ts'
import { pathOf, queryOf } from '../../http/url.ts'
import { type BalancedNodes, fnlbApi } from './api.ts'
import { HealthChecks, type HealthOptions } from './health.ts'
import { ReverseProxy } from './proxy.ts'
import { Upstreams } from './upstreams.ts'

export interface LbOptions {
  readonly nodes: readonly string[]
  readonly listen: Address
  /** Undefined: `/1/lb` is served at `listen`. */
  readonly managementListen: Address | undefined
  /** Undefined: `/1/lb` requires no token. */
  readonly token: string | undefined
  /** Whether an address is a trusted proxy. Undefined if none is configured. */
  readonly isProxy?: ((address: string) => boolean) | undefined
  readonly health: HealthOptions
  /** How long requests may take to finish at shutdown; 0 for no limit. */
  readonly drainMs: number
}

export async function startLb(
  options: LbOptions,
  log: Logger,
): Promise<{ stop(): Promise<void>; readonly closed: Promise<void> }> {
  const upstreams = new Upstreams()
  for (const node of options.nodes) upstreams.add(node)
  const checks = new HealthChecks(upstreams, options.health, log)
  await checks.probeNew()
  const manage = makeManagementHandler(options.token, {
    list: () => upstreams.list(),
    add: node => {
      upstreams.add(node)
      return checks.probeNew()
    },
    remove: node => upstreams.remove(node),
    samples: () => upstreams.samples(performance.now()),
  })
  const proxy = new ReverseProxy(upstreams, log)
  const managementServer =
    options.managementListen && (await serve(options.managementListen, log, manage))
  const publicServer = await serve(options.listen, log, request => {
    const { url } = request
    const path = pathOf(url)
    if (managementServer === undefined && path.startsWith('/1/lb/')) return manage(request)
    const clientAddress = request.address
    const isFromProxy = options.isProxy?.(clientAddress) === true
    const incoming = { request, path, query: queryOf(url), clientAddress, isFromProxy }
    return proxy.forward(incoming).catch(error => {
      if (error instanceof FndError) return errorResponseTo(request, error)
      log.error({ err: error, path }, 'request failed')
      return errorResponseTo(request, new FndError('internal'))
    })
  })
  log.info(
    { url: publicServer.url, management: (managementServer ?? publicServer).url },
    `fnd lb listens on ${publicServer.where}` +
      (managementServer ? `, and for /1/lb on ${managementServer.where}` : ', also for /1/lb'),
  )
  const closed = Promise.withResolvers<void>()
  const stop = async () => {
    await acceptWaitingConnections()
    void managementServer?.server.stop()
    const drained = publicServer.server.stop()
    await (options.drainMs > 0 ? withTimeout(systemClock, drained, options.drainMs) : drained)
    checks[Symbol.dispose]()
    closed.resolve()
  }
  return { stop, closed: closed.promise }
}

async function serve({ host, port }: Address, log: Logger, handle: Handler) {
  const server = await listenHttp({
    hostname: host,
    port,
    handle,
    idleMs: 0,
    keepAliveMs: defaultMs('FND_HTTP_KEEPALIVE_TIMEOUT'),
    headBytesMax: defaultBytes('FND_MAX_REQUEST_HEADER_SIZE'),
    onError: err => log.error({ err }, 'request failed'),
  }).catch(cause => {
    if (cause.code !== 'EADDRINUSE') throw cause
    throw new StartError(
      `port ${port} is in use: choose another with --listen. An fnd server on this host also ` +
        'uses the port after its own for peers, unless it was started with --peer-listen',
      { cause },
    )
  })
  const bound = { host, port: server.port }
  return { server, url: `http://${formatAddress(bound)}`, where: `http://${describeListen(bound)}` }
}

function makeManagementHandler(token: string | undefined, nodes: BalancedNodes): Handler {
  const authorizer = new Authorizer({
    adminToken: token,
    jwtKey: '',
    publicUrl: '',
    corsOrigins: [],
  })
  const api = routerOf(fnlbApi(nodes))
  const noRoute = makeNoRoute(api, () => jsonResponse({ msg: 'unknown command' }, 404))
  const app = new Elysia({ handler: { standardHostname: false } })
    .onError(({ error, code, request }) => {
      if (error instanceof FndError) return errorResponseTo(request, error)
      return code === 'NOT_FOUND' ? noRoute(request) : undefined
    })
    .onTransform(({ request, route }) => void authorizer.authorize(request, route))
    .use(api)
  return request => app.fetch(request.toWeb())
}
