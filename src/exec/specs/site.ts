/** Finds the scheme and host names at which visitors reach a function. */

import type { Config } from '../../config/config.ts'
import { appDomainsOf, defaultHostsOf, hostsOf, isWildcard } from '../../model/routing/hosts.ts'
import type { Store } from '../../store/replica.ts'
import type { FnSpec, Site } from '../driver.ts'
import type { Origin } from './visitor.ts'

/** The limit on host names, because a health check that is refused is repeated for each. */
const hostsMax = 3

/** `planned` are the hosts of a deploy that is being tried, which may have wildcards and paths. */
export function siteOf(
  { appId, appName, fnId, fnName }: FnSpec,
  { state }: Store,
  { tls, publicUrl, domain }: Config,
  planned: readonly string[] = [],
): Site {
  const stored = state
    .triggers({ appId, fnId }, { after: '', limit: 100 })
    .flatMap(({ annotations }) => hostsOf(annotations))
    .filter(host => host.redirectTo === undefined)
  const given = planned.length > 0 ? planned : stored.map(host => host.name)
  const names = given
    .map(host => host.replace(/\/.*/s, ''))
    .sort((a, b) => Number(isWildcard(a)) - Number(isWildcard(b)))
    .map(name => name.replace('*', 'www'))
  const [ownName = ''] = defaultHostsOf(appName, fnName, appDomainsOf(appName, domain, []))
  const others = [ownName, ...(publicUrl ? [new URL(publicUrl).host] : [])]
  return {
    scheme: tls !== undefined || /^https:/i.test(publicUrl) ? 'https' : 'http',
    hosts: names.length > 0 ? names.slice(0, hostsMax) : others,
  }
}

/** For a request that is sent only once. An app need not know its name under `.localhost`. */
export function originOf({ scheme, hosts }: Site): Origin {
  return { scheme, host: hosts.find(host => !host.endsWith('.localhost')) ?? 'localhost' }
}
