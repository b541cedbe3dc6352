/**
 * Opens the ports for clients: the main port, with TLS the port that redirects to it, and those of
 * the admin API and the console.
 */

import { isLoopback } from '../base/address.ts'
import type { Logger } from '../base/log.ts'
import type { Config } from '../config/config.ts'
import { listenHttp, type ServerOptions } from '../http/server/server.ts'
import { removeLocalTrust } from '../tls/local-trust.ts'
import type { AccessLog } from './access-log/access-log.ts'
import type { AdminPorts } from './admin/ports.ts'
import type { Handlers } from './dispatch.ts'
import { type Listener, type OpenPort, openPort } from './port.ts'
import type { NodeTls } from './tls.ts'

/** Replaces `listenHttp` when sockets outlive the process, as they do under systemd. */
export type Listen = typeof listenHttp

export interface ListenerDeps {
  readonly config: Config
  readonly log: Logger
  readonly tls: NodeTls | undefined
  readonly handlers: Handlers
  readonly adminPorts: AdminPorts
  readonly accessLog?: AccessLog | undefined
  readonly listen: Listen | undefined
  readonly isShedding: ServerOptions['isShedding']
}

export async function openListener(deps: ListenerDeps): Promise<Listener> {
  const { config, log, tls, handlers, adminPorts, listen = listenHttp, isShedding } = deps
  removeLocalTrust(config.dataDir)
  const options: ServerOptions = {
    hostname: config.host,
    port: config.port,
    handle: handlers.main,
    headBytesMax: config.limits.requestHeaderBytesMax,
    idleMs: config.limits.connectionIdleS * 1000,
    keepAliveMs: config.limits.keepAliveMs,
    isShedding,
    onBadProxyHeader: warnOfProxyHeaders(log),
    isProxy: config.proxies.hasProtocol ? config.proxies.isTrusted : undefined,
    onError: err => log.error({ err }, 'request failed'),
  }
  const open: OpenPort = port =>
    openPort({ ...port, handle: deps.accessLog?.around(port.handle) ?? port.handle }, listen)
  const main = await (tls === undefined ? open(options) : tls.listen(options, open))
  const stop = async (isForced?: boolean) => {
    await Promise.all([main.stop(isForced), adminPorts.stop(isForced)])
  }
  try {
    await adminPorts.start(main.port, (side, { host, port }) => {
      // A certificate does not name loopback.
      const secure = tls !== undefined && !isLoopback(host) && { tls: tls.terminator }
      return open({ ...options, hostname: host, port, handle: handlers[side], ...secure })
    })
  } catch (error) {
    await stop(true)
    throw error
  }
  return { ...main, stop }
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
