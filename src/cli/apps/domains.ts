/** The domains of apps, services and triggers, in the output of `show` and of the lists. */
import { hostsOf } from '../../model/routing/hosts.ts'
import type { WireApp, WireTrigger } from '../../wire/objects.ts'
import type { FndClient } from '../client.ts'
import { listTriggers } from '../objects.ts'

export interface Domain {
  /** A host name, and its path if it has one. */
  readonly host: string
  readonly fn_id: string
  readonly redirect_to?: string
}

const requestsMax = 8
const listedMax = 3

export function domainsOf(triggers: readonly WireTrigger[]): Domain[] {
  const all = triggers.flatMap(({ fn_id, annotations }) => {
    const texts = Object.entries(annotations ?? {}).map(([key, one]) => [key, JSON.stringify(one)])
    return hostsOf(Object.fromEntries(texts)).map(({ name, path, redirectTo }) => ({
      host: name + path,
      fn_id,
      ...(redirectTo !== undefined && { redirect_to: redirectTo }),
    }))
  })
  // Triggers with different methods may share an address.
  return [...new Map(all.map(one => [`${one.host} ${one.fn_id}`, one])).values()]
}

/** The API lists triggers only by app. */
export async function listTriggersOf(
  client: FndClient,
  apps: readonly WireApp[],
): Promise<WireTrigger[]> {
  const all: WireTrigger[][] = []
  for (let at = 0; at < apps.length; at += requestsMax) {
    const some = apps.slice(at, at + requestsMax)
    all.push(...(await Promise.all(some.map(({ id }) => listTriggers(client, id)))))
  }
  return all.flat()
}

/** `names` has the functions' names by id, where the domains are those of several. */
export function domainFields(
  domains: readonly Domain[],
  names?: ReadonlyMap<string, string>,
): [string, string][] {
  return domains.map(({ host, fn_id, redirect_to }) => {
    const target = redirect_to ? `redirects to ${redirect_to}` : names?.get(fn_id)
    return ['domain', target === undefined ? host : `${host} (${target})`]
  })
}

/**
 * Adds a last column, if any row has a domain. A list leaves out redirects, and the names that work
 * only on the server itself.
 */
export function withDomainColumn(
  heading: readonly string[],
  rows: readonly (readonly string[])[],
  triggersOfRows: readonly (readonly WireTrigger[] | undefined)[],
): [heading: readonly string[], rows: readonly (readonly string[])[]] {
  const cells = triggersOfRows.map((triggers = []) => {
    const hosts = domainsOf(triggers)
      .filter(({ host, redirect_to }) => !redirect_to && !/^[^/]*\.localhost(?:\/|$)/.test(host))
      .map(({ host }) => host)
    const all = [...new Set(hosts)]
    const more = all.length > listedMax ? [`+${all.length - listedMax}`] : []
    return [...all.slice(0, listedMax), ...more].join()
  })
  if (cells.every(cell => cell === '')) return [heading, rows]
  return [[...heading, 'DOMAINS'], rows.map((row, at) => [...row, cells[at] || '-'])]
}
