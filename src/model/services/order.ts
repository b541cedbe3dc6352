/**
 * The order in which the functions of an app start and stop. A function starts after its servers,
 * and stops before them. Its servers are the services in its `depends-on`, and the services with
 * private ports that it seems to use. Pure.
 */

import { referencesIn } from '../network/private-ports.ts'
import { functionSettings } from '../settings/function-settings.ts'
import { annotationKeyOf } from '../settings/setting.ts'
import { namesHost } from './names.ts'
import { areInOneGroup, replicaGroupOf } from './replica-groups.ts'
import type { Milestone } from './waiting-start.ts'

export interface OrderedFn {
  readonly name: string
  /** The variables in which to look for the names of servers, and references to their ports. */
  readonly config?: Readonly<Record<string, string>> | null | undefined
  /** The annotations as they are stored, or as the API shows them. */
  readonly annotations?: Readonly<Record<string, unknown>> | null | undefined
}

/** The servers of each function. The graph has no cycles. */
export type ServerGraph<F> = ReadonlyMap<F, readonly F[]>

/** `tcp` and `any-port` have private ports, and `client` is everything without a role. */
export type Role = 'run-once' | 'any-port' | 'tcp' | 'client'

type Phase = 'start' | 'stop'

const { service, volume } = functionSettings

function textOf(
  { annotations }: OrderedFn,
  setting: Parameters<typeof annotationKeyOf>[0],
): string {
  return String(annotations?.[annotationKeyOf(setting)] ?? '').replaceAll('"', '')
}

export function roleOf(fn: OrderedFn): Role {
  const isImageService = textOf(fn, service.commands) !== ''
  if (isImageService && textOf(fn, service.runsOnce) === 'true') return 'run-once'
  if (isImageService && textOf(fn, service.opensAnyPort) === 'true') return 'any-port'
  return textOf(fn, service.tcpPorts) === '' ? 'client' : 'tcp'
}

/** Returns the names in the function's `depends-on`. */
export function dependenciesOf(fn: OrderedFn): string[] {
  return textOf(fn, service.dependsOn).split(',').filter(Boolean)
}

/** `names` are those of the functions of its app. */
export function dependencyErrorOf(fn: OrderedFn, names: readonly string[]): string | undefined {
  const unknown = dependenciesOf(fn).find(name => !names.includes(name))
  if (unknown === undefined) return undefined
  return (
    `${fn.name} depends on ${unknown}, but its app has no such service; ` +
    'add that service, or correct depends_on'
  )
}

/**
 * Returns how far the server must have started before the client starts. A dependency that fnd has
 * only inferred stops blocking the client when the server's start stalls.
 */
export function milestoneOf(client: OrderedFn, server: string): Milestone {
  if (!dependenciesOf(client).includes(server)) return 'stalled'
  return textOf(client, service.ignoresHealthOf).split(',').includes(server) ? 'started' : 'ready'
}

/** Whether the server's health may depend on this client, which serves no visitors itself. */
export function maySetUp(client: OrderedFn, server: string): boolean {
  const milestone = milestoneOf(client, server)
  if (roleOf(client) === 'run-once') return milestone !== 'ready'
  return milestone === 'started' && !hasVisitorPort(client)
}

export function hasVisitorPort(fn: OrderedFn): boolean {
  return textOf(fn, service.port) !== ''
}

function isServer(fn: OrderedFn): boolean {
  return roleOf(fn) === 'tcp' || roleOf(fn) === 'any-port'
}

/** A public service with `any-port` is more likely to use its siblings than to serve them. */
export function isBackEnd(fn: OrderedFn): boolean {
  return roleOf(fn) === 'tcp' || (roleOf(fn) === 'any-port' && textOf(fn, service.port) === '')
}

export function isLikelyDatabase(fn: OrderedFn): boolean {
  return isBackEnd(fn) && [volume.paths, volume.namedMounts].some(one => textOf(fn, one) !== '')
}

/** Whether the config of `fn` has a name or a port of `other`. */
export function refersTo(fn: OrderedFn, other: OrderedFn): boolean {
  const config = fn.config ?? {}
  const names = [
    other.name,
    replicaGroupOf(other.annotations) ?? '',
    ...textOf(other, service.aliases).split(','),
  ]
  return (
    names.some(name => namesHost(config, name)) ||
    referencesIn(config).some(({ fnName }) => fnName === other.name)
  )
}

/**
 * Guesses whether `fn` uses the server, because the server's address may also be stored where fnd
 * cannot see it.
 */
function mayUse(fn: OrderedFn, server: OrderedFn, phase: Phase): boolean {
  if (roleOf(fn) === 'client') return isBackEnd(server)
  if (roleOf(fn) === 'run-once')
    return roleOf(server) === 'tcp' || (isLikelyDatabase(server) && !dependenciesOf(fn).length)
  // With `any-port`, the service with the volume may be the client, and the two would then wait for
  // each other.
  if (phase === 'start' && roleOf(server) === 'any-port') return false
  return isLikelyDatabase(server) && !isLikelyDatabase(fn) && !refersTo(fn, server)
}

/**
 * The rules apply from the surest to the weakest, and none may contradict an earlier one. Two
 * servers that refer to each other, as they do through the app's config, are independent. So are
 * the members of a replica group, and a client of one member is a client of all.
 */
export function serverGraphOf<F extends OrderedFn>(
  fns: readonly F[],
  phase: Phase,
): ServerGraph<F> {
  const graph = new Map<F, F[]>(fns.map(fn => [fn, []]))
  // Every node and the command line must break a cycle at the same place.
  const sorted = fns.toSorted((a, b) => (a.name < b.name ? -1 : 1))
  const servers = sorted.filter(isServer)
  const members = sorted.filter(fn => replicaGroupOf(fn.annotations))
  const rules: ((fn: F) => F[])[] = [
    fn => dependenciesOf(fn).flatMap(name => fns.find(one => one.name === name) ?? []),
    fn => servers.filter(one => refersTo(fn, one) && !(isServer(fn) && refersTo(one, fn))),
    fn => servers.filter(one => mayUse(fn, one, phase)),
    fn => members.filter(one => graph.get(fn)?.some(server => areInOneGroup(server, one))),
  ]
  for (const rule of rules) {
    const visited = new Set<F>()
    const visit = (fn: F): void => {
      if (visited.has(fn)) return
      visited.add(fn)
      const own = graph.get(fn) ?? []
      for (const server of rule(fn).filter(one => !areInOneGroup(fn, one))) {
        if (server !== fn && !own.includes(server) && !allServersOf(graph, server).has(fn))
          own.push(server)
        visit(server)
      }
    }
    sorted.forEach(visit)
  }
  return graph
}

/**
 * Returns the servers of `fn`, transitively. A server's own servers count only if `isFollowed`
 * holds for it.
 */
export function allServersOf<F>(
  graph: ServerGraph<F>,
  fn: F,
  isFollowed: (server: F) => boolean = () => true,
): Set<F> {
  const found = new Set(graph.get(fn))
  for (const one of found)
    if (isFollowed(one)) for (const next of graph.get(one) ?? []) found.add(next)
  return found
}

/** Groups of functions that can stop together, in the order in which the groups must stop. */
export function stopGroupsOf<F extends OrderedFn>(fns: readonly F[]): F[][] {
  return clientsFirst(serverGraphOf(fns, 'stop'))
}

export function clientsFirst<F>(graph: ServerGraph<F>): F[][] {
  const groups: F[][] = []
  for (let left = [...graph.keys()]; left.length > 0;) {
    const needed = new Set(left.flatMap(fn => graph.get(fn) ?? []))
    groups.push(left.filter(fn => !needed.has(fn)))
    left = left.filter(fn => needed.has(fn))
  }
  return groups
}

export function cycleErrorOf(fn: OrderedFn, fns: readonly OrderedFn[]): string | undefined {
  const cycle = findCycle(fn, fns)
  return cycle && `depends_on has a cycle: ${cycle.join(' -> ')}; remove one of these dependencies`
}

/** The shortest chain of declared dependencies from `fn` back to itself, as names. */
export function findCycle(fn: OrderedFn, fns: readonly OrderedFn[]): string[] | undefined {
  const paths = new Map([[fn, [fn.name]]])
  for (const [last, path] of paths) {
    for (const name of dependenciesOf(last)) {
      if (name === fn.name) return [...path, name]
      const next = fns.find(one => one.name === name)
      if (next !== undefined && !paths.has(next)) paths.set(next, [...path, name])
    }
  }
  return undefined
}
