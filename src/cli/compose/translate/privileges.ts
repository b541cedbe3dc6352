/**
 * The keys that take privileges from a container, or add some. A restriction is applied or refused,
 * and never ignored. Pure.
 */

import {
  capabilityNameOf,
  isCapability,
  keptCapabilities,
  serviceCapabilities,
} from '../../../model/services/capabilities.ts'
import { anyOf } from '../patterns.ts'
import type { Value } from '../spec/value.ts'
import type { Fields } from './settings.ts'

/** A service that gives up nothing gets no setting, because a new setting would restart it. */
export function privilegeFields(service: Value): Fields {
  for (const item of service.itemsOf('security_opt')) checkSecurityOption(item)
  checkBuildNetwork(service.get('build', 'network'))
  return {
    read_only: hasReadOnlyRoot(service) || undefined,
    cap_drop: droppedCapabilitiesOf(service).sort().join(),
  }
}

export function hasReadOnlyRoot(service: Value): boolean {
  return service.textOf('read_only') !== undefined && service.get('read_only')?.flag() === true
}

/**
 * Capabilities that servers request to tune themselves, or to restore Docker's defaults, but can
 * run without.
 */
const dispensable = /^(?:IPC_LOCK|SYS_NICE|SYS_RESOURCE|NET_RAW|MKNOD|AUDIT_WRITE|SETFCAP)$/

/** As in Docker, `cap_add` wins over `cap_drop`. */
function droppedCapabilitiesOf(service: Value): string[] {
  const added = service.itemsOf('cap_add').map(item => {
    const name = capabilityNameOf(item.text())
    if (dispensable.test(name)) item.warn(`is ignored: no service gets ${name}`)
    else if (!serviceCapabilities.includes(name))
      item.refuse(`is refused: no service gets ${name}; remove it, or run this service outside fnd`)
    return name
  })
  const dropped = service.itemsOf('cap_drop').map(item => {
    const name = capabilityNameOf(item.text())
    if (!isCapability(name)) item.refuse(`has ${name}, which is no capability; check its spelling`)
    return name
  })
  const kept = [...keptCapabilities(dropped), ...added]
  return serviceCapabilities.filter(one => !kept.includes(one))
}

const defaultOption =
  /^(?:no-new-privileges(?:[:=](?:true|1))?|apparmor[:=]docker-default|seccomp[:=]builtin)$/i
const looseningOption = anyOf(String.raw`
  \w+[:=]unconfined (label[:=])?disable no-new-privileges[:=](false|0) writable-cgroups\b.*`)

function checkSecurityOption(item: Value): void {
  const option = item.text()
  if (defaultOption.test(option)) return
  const reason = "every service has the daemon's default profiles, and cannot gain privileges"
  if (looseningOption.test(option)) item.warn(`is ignored: ${reason}`)
  else item.refuse(`is refused: fnd cannot apply ${option}, because ${reason}; remove it`)
}

function checkBuildNetwork(network: Value | undefined): void {
  const reason = "the build has your daemon's default network"
  if (network?.text() === 'none')
    network.refuse(`is refused: ${reason}; write RUN --network=none in the Dockerfile instead`)
  else if (!['', 'default'].includes(network?.text() ?? '')) network?.warn(`is ignored: ${reason}`)
}

/** The labels by which Traefik and caddy-docker-proxy check visitors in front of a container. */
const accessLabel = new RegExp(
  String.raw`^traefik\.(?:\w+\.middlewares\.[^.]+|frontend)\.` +
    String.raw`(?:(?:basic|digest|forward)auth|auth|(?:ip)?(?:allow|white)list)\b` +
    String.raw`|^caddy(?:_\d+)?\.(?:.*[._])?(?:basic_?auth|forward_auth|remote_ip|client_ip)\b`,
  'i',
)
/** A router only names a middleware, which may be defined anywhere. */
const routerLabel = /^traefik\.http\.routers\.[^.]+\.middlewares$/i
const accessMiddleware = /auth(?!or\b)|sso|oidc|login|(?:allow|white)-?list|(?:local|lan)-?only/i

/** For a service that gets an address: its visitors would not pass the proxy that reads labels. */
export function refuseAccessLabels(service: Value): void {
  const labels = [service.get('labels'), service.get('deploy', 'labels')].flatMap(all =>
    all?.content instanceof Map ? [...all.content] : [],
  )
  const [, rule] =
    labels.find(
      ([name, { content }]) =>
        accessLabel.test(name) || (routerLabel.test(name) && accessMiddleware.test(`${content}`)),
    ) ?? []
  rule?.refuse(
    "is refused: fnd does not apply a proxy's access rule, so the service would be open to " +
      'everyone; check visitors in the service and remove the label, or set x-fnd.private: true',
  )
}
