/**
 * Checks whether a trigger may use its host names. The check runs before a change is proposed,
 * never when it is applied, so that stored claims remain and an old log replays to the same state.
 */
import { FndError } from '../../base/errors.ts'
import type { Config } from '../../config/config.ts'
import type { Trigger } from '../../model/objects.ts'
import {
  type Host,
  hostsOf,
  isWildcard,
  redirectWwwSetting,
  shareHostSetting,
  wildcardOf,
} from '../../model/routing/hosts.ts'
import type { HostClash } from '../../store/state/routing/addresses.ts'
import type { Reads } from '../../store/state/state.ts'
import type { AdminRequest } from '../access/admin-request.ts'
import { ownDomainsOf, whyHostNotGranted } from '../access/host-reach.ts'
import { type OwnAddresses, ownHosts } from '../own-hosts.ts'

export interface HostClaimDeps {
  readonly state: Reads
  readonly config: OwnAddresses & Pick<Config, 'domain'>
  readonly adminRequest: AdminRequest
}

export function checkHostClaim(deps: HostClaimDeps, trigger: Trigger): void {
  const hosts = hostsOf(trigger.annotations)
  const isRedirecting = trigger.annotations[redirectWwwSetting] === 'true'
  if (isRedirecting && hosts.every(({ name }) => isWildcard(name))) {
    const message = 'A www redirect needs a host name that is not a wildcard; add one with --host'
    throw new FndError('invalid-field', { field: 'redirect_www', message })
  }
  for (const host of hosts) checkClaim(deps, trigger, host)
}

function checkClaim(deps: HostClaimDeps, trigger: Trigger, { name, path }: Host) {
  const { state, config, adminRequest } = deps
  const stored = state.triggersAtHost(name)
  const isOwn = ({ appId }: Trigger) => appId === trigger.appId
  const hasAddress = ({ annotations }: Trigger) =>
    hostsOf(annotations).some(host => host.name === name && host.path === path)
  if (stored.some(one => isOwn(one) && hasAddress(one))) return

  const use = ownHosts(config, state.nodes()).get(name)
  if (use !== undefined) {
    const detail = `${name} is ${use}. Choose another host name for the app or for fnd`
    throw new FndError('trigger-host-reserved', { detail })
  }

  if (adminRequest.app !== undefined) checkScope(deps, adminRequest.app, trigger, name)

  // A name that nobody uses yet belongs to the app whose wildcard covers it.
  const users = stored.length > 0 ? stored : state.triggersAtHost(wildcardOf(name))
  const other = users.find(one => !isOwn(one))
  if (other === undefined || sharesHost(trigger)) return
  const [oldest] = users.filter(one => !sharesHost(one)).sort((a, b) => a.createdMs - b.createdMs)
  if (oldest !== undefined && isOwn(oldest)) return
  const owner = state.app((oldest ?? other).appId)?.name
  const through = users === stored ? '' : `, which has ${wildcardOf(name)}`
  const message =
    `The host ${name} belongs to the app ${owner}${through}. Both apps ` +
    'would share its cookies and browser storage. If that is intended, add --share-host, or ' +
    `share_host: true in the project file, or the annotation ${shareHostSetting}`
  throw new FndError('trigger-host-exists', { message })
}

function checkScope(deps: HostClaimDeps, app: string, trigger: Trigger, name: string): void {
  const { state, config, adminRequest } = deps
  const domains = ownDomainsOf(state, app, config.domain)
  const reason = touchesOtherApp(deps, domains, trigger, name)
    ? `the host ${name} overlaps with the host names of another app`
    : whyHostNotGranted(state, {
        name,
        appId: trigger.appId,
        granted: adminRequest.identity.token?.hosts ?? [],
        requested: new URL(adminRequest.parts.request.url).hostname.replace(/\.$/, ''),
        domains,
      })
  if (reason !== undefined) throw adminRequest.refuseOutside(reason)
}

/** Whether another app has the name, one that it covers or is covered by, or may get it later. */
function touchesOtherApp(
  { state, config }: HostClaimDeps,
  ownDomains: readonly string[],
  trigger: Trigger,
  name: string,
) {
  const covered = isWildcard(name) ? state.hostNames().filter(one => wildcardOf(one) === name) : []
  const users = [name, wildcardOf(name), ...covered].flatMap(one => state.triggersAtHost(one))
  if (users.some(({ appId }) => appId !== trigger.appId)) return true
  if (state.triggersAtHost(name).length > 0) return false
  // Default host names are `<function>.<app>.<domain>`.
  const below = name.endsWith(`.${config.domain}`) ? name.slice(0, -config.domain.length - 1) : ''
  return below.includes('.') && !ownDomains.some(domain => name.endsWith(`.${domain}`))
}

function sharesHost({ annotations }: Trigger): boolean {
  return annotations[shareHostSetting] === 'true'
}

/** Says who has the address. The owner may be a function that the same deploy creates. */
export function hostClashMessage(
  { state, adminRequest }: HostClaimDeps,
  { host, owner }: HostClash,
): string {
  const [app, fn] = [state.app(owner.appId), state.fn(owner.fnId)]
  const path = app && fn ? `${app.name}/${fn.name}/${owner.name}` : owner.name
  const name = app === undefined || adminRequest.sees(app.name) ? path : 'another app'
  return (
    `Another trigger already uses this host: ${host.name}${host.path} belongs to ${name}. ` +
    'Choose another name, or first remove it from its owner: in the project file, or else with ' +
    '--no-host. ' +
    'If the trigger was added by hand, remove it with fnd triggers rm'
  )
}
