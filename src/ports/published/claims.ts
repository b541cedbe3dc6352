/** Binds a published port on this node, or says why that is impossible. */
import { constants } from 'node:os'
import { consolePortFor } from '../../config/admin.ts'
import type { Config } from '../../config/config.ts'
import type { OpenAddresses } from '../../health/addresses.ts'
import { SyscallError } from '../../linux/errors.ts'
import { isOnlyLocal } from '../../model/network/published-ports.ts'
import { labelOf, type PublishedPort } from '../../model/settings/sections/published.ts'
import { isClaimedBy } from '../claim.ts'
import { bindPort, closeSocket } from './sockets.ts'

export interface ClaimDeps {
  readonly config: Config
  readonly addresses: Pick<OpenAddresses, 'list'>
  readonly clusterId: string
}

const { EACCES, EADDRINUSE, EADDRNOTAVAIL } = constants.errno

/** The name under which a node tells the others on its machine that it has the port. */
export function claimNameOf(port: PublishedPort): string {
  return `published/${port.protocol}/${labelOf({ ...port, protocol: 'tcp' })}`
}

/**
 * Returns the ports that fnd itself uses. Configured ports count too, because a listener may open
 * after the published ports, or on demand.
 */
function ownPortsOf({ config, addresses }: ClaimDeps): (number | undefined)[] {
  const { admin, tls, redis, cluster } = config
  const console = typeof admin.console === 'object' ? admin.console : undefined
  const listeners = [config, admin.listen, console, tls?.redirectListen, redis.listen]
  return [
    ...[...listeners, cluster.peerListen].map(one => one?.port),
    ...addresses.list().map(({ address }) => address.port),
    admin.console === 'on-demand' ? consolePortFor(config.port) : undefined,
  ]
}

/** `fnd dev` runs on a developer's machine, whose ports must not open to its network. */
function boundAs({ config }: ClaimDeps, port: PublishedPort): PublishedPort {
  return config.isDevelopment && !isOnlyLocal(port) ? { ...port, host: '127.0.0.1' } : port
}

/** `shared` means that a node of this cluster on the same machine has the port. */
export type Claim = { readonly fd: number } | { readonly reason: string } | 'shared'

export function claimPort(deps: ClaimDeps, port: PublishedPort): Claim {
  if (port.protocol === 'tcp' && ownPortsOf(deps).includes(port.port))
    return { reason: 'fnd itself uses it' }
  try {
    return { fd: bindPort(boundAs(deps, port)) }
  } catch (cause) {
    if (!(cause instanceof SyscallError)) throw cause
    if (cause.errno === EACCES)
      return { reason: 'fnd lacks the capability CAP_NET_BIND_SERVICE for so low a port' }
    if (cause.errno !== EADDRINUSE) return { reason: cause.message }
    if (isClaimedBy(deps.clusterId, claimNameOf(port))) return 'shared'
    return { reason: 'another program listens on it' }
  }
}

/** Finds out whether `claimPort` would succeed, and whether the port's address is this node's. */
export function probePort(
  deps: ClaimDeps,
  port: PublishedPort,
): { readonly reason: string | undefined; readonly hasAddress: boolean } {
  const claim = claimPort(deps, port)
  if (claim !== 'shared' && 'fd' in claim) closeSocket(claim.fd)
  const reason = claim !== 'shared' && 'reason' in claim ? claim.reason : undefined
  return { reason, hasAddress: hasAddress(boundAs(deps, port)) }
}

function hasAddress(port: PublishedPort): boolean {
  try {
    closeSocket(bindPort({ ...port, port: 0, protocol: 'udp' }, true))
    return true
  } catch (cause) {
    if (!(cause instanceof SyscallError)) throw cause
    return cause.errno !== EADDRNOTAVAIL
  }
}
