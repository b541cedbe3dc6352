/** Opens the ports for clients: the API's, and with TLS the one that redirects to it. */

import type { Certificates } from '../api/fnd/certificates.ts'
import type { Config } from '../config.ts'
import { placeText } from '../config-cluster.ts'
import { StartError } from '../errors.ts'
import type { Handler } from '../http/server/response.ts'
import { type HttpServer, listenHttp, type ServerOptions } from '../http/server/server.ts'
import type { Logger } from '../log.ts'
import { removeLocalTrust } from '../tls/local-trust.ts'
import type { Metrics } from '../watch/metrics.ts'
import type { ClusterNode } from './cluster.ts'

export interface Listener extends HttpServer {
  /** The node's URL for clients on this machine. */
  readonly url: string
  readonly certificates?: Certificates
}

export interface ListenerParts {
  readonly cluster: ClusterNode
  readonly metrics: Metrics
  readonly log: Logger
}

export type OpenPort = (options: ServerOptions) => Promise<Listener>

export async function openListener(
  config: Config,
  handle: Handler,
  parts: ListenerParts,
): Promise<Listener> {
  removeLocalTrust(config.dataDir)
  const options: ServerOptions = {
    hostname: config.host,
    port: config.port,
    handle,
    headBytesMax: config.limits.requestHeaderBytesMax,
    idleMs: config.limits.connectionIdleS * 1000,
    isProxy: config.proxies.hasProtocol ? config.proxies.isNamed : undefined,
    onError: err => parts.log.error({ err }, 'request failed'),
  }
  if (config.tls === undefined) return openPort(options)
  const { openTls } = await import('./tls.ts')
  return openTls(config, config.tls, options, { ...parts, open: openPort })
}

async function openPort(options: ServerOptions) {
  const server = await listenHttp(options).catch(cause => {
    if (cause.code !== 'EACCES') throw cause
    throw new StartError(
      `port ${options.port} needs the capability CAP_NET_BIND_SERVICE: set ` +
        'AmbientCapabilities=CAP_NET_BIND_SERVICE in the systemd unit, or lower the sysctl ' +
        'net.ipv4.ip_unprivileged_port_start',
      { cause },
    )
  })
  const host = { '0.0.0.0': '127.0.0.1', '::': '::1' }[options.hostname] ?? options.hostname
  const scheme = options.tls === undefined ? 'http' : 'https'
  return { ...server, url: `${scheme}://${placeText({ host, port: server.port })}` }
}
