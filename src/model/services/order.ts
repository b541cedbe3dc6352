/**
 * The order in which the functions of an app start and stop. A server is a service with a private
 * port. It starts before its clients, and stops after them. Pure.
 */

import { referencesIn, tcpSetting } from '../private-ports.ts'
import { volumesSetting } from '../volume-settings.ts'
import { namesHost } from './names.ts'

export interface OrderedFn {
  readonly name: string
  /** The variables in which to look for the names of servers, and references to their ports. */
  readonly config?: Readonly<Record<string, string>> | null | undefined
  readonly annotations?: Readonly<Record<string, unknown>> | null | undefined
}

function isServer({ annotations }: OrderedFn): boolean {
  return Boolean(annotations?.[tcpSetting])
}

function isLikelyDatabase({ annotations }: OrderedFn): boolean {
  return Boolean(annotations?.[volumesSetting])
}

function refersTo(fn: OrderedFn, other: OrderedFn): boolean {
  const config = fn.config ?? {}
  return (
    namesHost(config, other.name) ||
    referencesIn(config).some(({ fnName }) => fnName === other.name)
  )
}

/**
 * The servers, each after those that it refers to. An address may also be stored where fnd cannot
 * see it, so otherwise those with a volume come first.
 */
export function startOrderOf<F extends OrderedFn>(fns: readonly F[]): F[] {
  const servers = fns
    .filter(isServer)
    .sort((a, b) => Number(isLikelyDatabase(b)) - Number(isLikelyDatabase(a)))
  const visited = new Set<F>()
  const visit = (fn: F): F[] => {
    if (visited.has(fn)) return []
    visited.add(fn)
    return [...servers.filter(other => refersTo(fn, other)).flatMap(visit), fn]
  }
  return servers.flatMap(visit)
}

/**
 * The servers among `fns` of which `fn` counts as a client. Two servers that refer to each other,
 * as they do through the app's config, are independent. The relation has no cycles.
 */
export function serversOf<F extends OrderedFn>(fn: OrderedFn, fns: readonly F[]): F[] {
  const servers = startOrderOf(fns)
  const at = servers.findIndex(({ name }) => name === fn.name)
  const own = servers[at]
  if (own === undefined) return servers
  return servers.slice(0, at).filter(other => {
    if (refersTo(own, other)) return !refersTo(other, own)
    return isLikelyDatabase(other) && !isLikelyDatabase(own)
  })
}

/** Groups of functions that can stop together, in the order in which the groups must stop. */
export function stopGroupsOf<F extends OrderedFn>(fns: readonly F[]): F[][] {
  const servers = new Map(fns.map(fn => [fn, serversOf(fn, fns)]))
  const groups: F[][] = []
  for (let left = fns; left.length > 0; ) {
    const needed = new Set(left.flatMap(fn => servers.get(fn) ?? []))
    groups.push(left.filter(fn => !needed.has(fn)))
    left = left.filter(fn => needed.has(fn))
  }
  return groups
}
