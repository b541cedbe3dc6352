import type { Rollout } from '../../model/deploys/rollout.ts'
import type { App, Fn, Trigger } from '../../model/objects.ts'
import type { Outcome } from './applied.ts'
import type { Command } from './commands.ts'
import type { Queries } from './kinds.ts'
import type { AddressClash } from './routing/addresses.ts'

/** Reads of the replicated state: synchronous and local. */
export interface Reads extends Queries {
  /** Whether another trigger serves the same addresses, even with a differently written source. */
  addressClash(trigger: Trigger, ignoredIds?: ReadonlySet<string>): AddressClash | undefined
  /** The triggers of all apps that are served under this host name. */
  triggersAtHost(name: string): Trigger[]
  hostNames(): string[]
  appNames(): string[]
  /** The names of the apps in which this annotation is true. */
  appsMarkedWith(key: string): string[]
}

/** The state as the store provides it, without forwarding to other nodes. */
export interface LocalState extends Reads {
  /** Rejects with `no-leader` if this node is not the leader. */
  proposeLocally(command: Command): Promise<{ readonly index: number; readonly outcome: Outcome }>
}

/** The state as the API sees it, with proposals forwarded to the leader. */
export interface State extends Reads {
  propose(command: Command): Promise<Outcome>
  /** Rejects with `upgrade-pending` if `propose` would for one of the commands. */
  checkUpgrade(commands: readonly Command[]): Promise<void>
}

/**
 * The lookups of the invoke path: in memory, no disk, no parsing. `FnRoute` objects are made when a
 * row of the function or of its app changes, not when a call arrives; they are replaced, never
 * mutated, so that comparing identity detects a change.
 */
export interface Routes {
  fnById(id: string): FnRoute | undefined
  appByName(name: string): App | undefined
  /** Undefined when the app has no http trigger with exactly this source. */
  fnBySource(app: App, source: string): FnRoute | undefined
  /** Matches the raw request path against the app's patterns; the most specific wins. */
  fnByPath(app: App, method: string, path: string): FoundRoute | undefined
  readonly clusterVersion: number
  /** The function's triggers, oldest first. */
  triggersOf(fnId: string): readonly Trigger[]
  /** Whether any function has a host name of its own. */
  readonly hasHosts: boolean
  /** Whether a trigger has exactly this name, which may be a wildcard. */
  isHost(name: string): boolean
  /** The host name to which a request for this one is redirected. */
  redirectOf(name: string, method: string, url: string): string | undefined
  fnByHost(name: string, method: string, path: string): FoundRoute | undefined
}

/** The route that a pattern matched. */
export interface FoundRoute {
  readonly route: FnRoute
  /** The part of the path that the pattern covers; undefined if it covers all of it. */
  readonly prefix: string | undefined
  /** The values of the parameters, `id=7&name=a%20b`. */
  readonly parameters: string
}

export interface FnRoute {
  readonly app: App
  readonly fn: Fn
  /** While it is set, calls run on the instances from before the last change: see `served`. */
  readonly rollout?: Rollout | undefined
  /** Set on a route to one version, whose instances are kept apart under this id. */
  readonly id?: string
  /** When that version was created. */
  readonly versionMs?: number
}
