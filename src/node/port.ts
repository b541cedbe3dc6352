/** Opens one TCP port for HTTP clients. */

import { StartError } from '../base/errors.ts'
import { formatAddress } from '../base/parse/address.ts'
import type { ListenerName } from '../health/addresses.ts'
import type { Listener, listenHttp, ServerOptions } from '../http/server/server.ts'

export type OpenPort = (name: ListenerName, options: ServerOptions) => Promise<Listener>

export async function openPort(options: ServerOptions, listen: typeof listenHttp) {
  const server = await listen(options).catch(cause => {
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
  return { ...server, url: `${scheme}://${formatAddress({ host, port: server.port })}` }
}
