/**
 * Opens the ports for clients: the main port, with TLS the port that redirects to it, and those of
 * the admin API and the console.
 */

import type { AccessLog } from '../access-log/access-log.ts'
import type { AdminPorts } from '../api/listeners/ports.ts'
import { reportFault } from '../base/faults.ts'
import type { Logger } from '../base/log.ts'
import { isLoopback } from '../base/parse/address.ts'
import type { Config } from '../config/config.ts'
import type { OpenAddresses } from '../health/addresses.ts'
import type { ServeOptions } from '../http/server/connections.ts'
import type { OpenResponses } from '../http/server/open-responses.ts'
import { type Listener, listenHttp, type ServerOptions } from '../http/server/server.ts'
import { removeLocalTrust } from '../tls/local-trust.ts'
import type { Handlers } from './dispatch.ts'
import { type OpenPort, openPort } from './port.ts'
import type { NodeTls } from './tls.ts'

/** Replaces `listenHttp` when sockets outlive the process, as they do under systemd. */
export type Listen = typeof listenHttp

export interface ListenerDeps {
  readonly config: Config
  readonly log: Logger
  readonly tls: NodeTls | undefined
  readonly handlers: Handlers
  readonly adminPorts: AdminPorts
  readonly addresses: OpenAddresses
  readonly accessLog?: AccessLog | undefined
  readonly listen: Listen | undefined
  readonly isShedding: ServerOptions['isShedding']
  readonly responses: OpenResponses
}

export async function openListener(deps: ListenerDeps): Promise<Listener> {
  const { config, log, tls, handlers, adminPorts, listen = listenHttp, isShedding } = deps
  removeLocalTrust(config.dataDir)
  const options: ServerOptions = {
    hostname: config.host,
    port: config.port,
    handle: handlers.main,
    ...connectionOptionsOf(config),
    isShedding,
    responses: deps.responses,
    onBadProxyHeader: warnOfProxyHeaders(log),
    isProxy: config.proxies.hasProtocol ? config.proxies.isTrusted : undefined,
  }
  const open: OpenPort = async (name, port) => {
    const handle = deps.accessLog?.around(port.handle) ?? port.handle
    // A socket that systemd holds could not be bound again on more addresses.
    const isMovable = name === 'console' && config.admin.console === 'on-demand'
    const listener = await openPort({ ...port, handle }, isMovable ? listenHttp : listen)
    const isCallsOnly = name === 'main' && config.admin.listen !== undefined
    deps.addresses.set(isCallsOnly ? 'calls' : name, { host: port.hostname, port: listener.port })
    return listener
  }
  const main = await (tls === undefined ? open('main', options) : tls.listen(options, open))
  const stop = async (isForced?: boolean) => {
    await Promise.all([main.stop(isForced), adminPorts.stop(isForced)])
  }
  try {
    await adminPorts.start(main.port, (side, { host, port }) => {
      // A certificate does not name loopback.
      const secure = tls !== undefined && !isLoopback(host) && { tls: tls.terminator }
      return open(side, { ...options, hostname: host, port, handle: handlers[side], ...secure })
    })
  } catch (error) {
    await stop(true)
    throw error
  }
  return { ...main, stop }
}

/** What all HTTP ports of a node have in common. */
export function connectionOptionsOf({ limits }: Config): Omit<ServeOptions, 'handle'> {
  return {
    headBytesMax: limits.requestHeaderBytesMax,
    idleMs: limits.connectionIdleS * 1000,
    keepAliveMs: limits.keepAliveMs,
    onError: cause => void reportFault(cause, { operation: 'HTTP connection' }),
  }
}

const warnEveryMs = 60_000

function warnOfProxyHeaders(log: Logger): (address: string) => void {
  let warnedMs = Number.NEGATIVE_INFINITY
  return address => {
    if (performance.now() - warnedMs < warnEveryMs) return
    warnedMs = performance.now()
    log.warn(
      { address },
      'dropped a connection from a trusted proxy because it had no valid PROXY header; ' +
        'enable the PROXY protocol in the proxy, or unset FND_PROXY_PROTOCOL',
    )
  }
}
