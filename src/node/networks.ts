/** Wires the networks of apps to the gateway, which serves the HTTP port of each service name. */
import type { AccessLog } from '../access-log/access-log.ts'
import { listenHttpSync } from '../http/server/server.ts'
import { AppNetworks, type AppNetworksDeps } from '../network/app-networks.ts'
import type { Handlers } from './dispatch.ts'
import { connectionOptionsOf } from './listener.ts'

export interface NetworksDeps extends Omit<AppNetworksDeps, 'listenHttp'> {
  readonly accessLog: AccessLog | undefined
  /** The handler is not called before the node has been built. */
  readonly serviceHandler: Handlers['service']
}

export function openNetworks({ accessLog, serviceHandler, ...deps }: NetworksDeps): AppNetworks {
  return new AppNetworks({
    ...deps,
    listenHttp(hostname, findService) {
      const handler = serviceHandler(findService)
      const handle = accessLog?.around(handler) ?? handler
      const server = listenHttpSync({
        ...connectionOptionsOf(deps.config),
        hostname,
        port: 0,
        // Apps recognise a sibling's request by this address, whatever the caller runs in.
        clientAddress: '127.0.0.1',
        handle,
      })
      return { port: server.port, [Symbol.dispose]: () => void server.stop(true) }
    },
  })
}
