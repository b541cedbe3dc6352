import type { Outcome } from './applied.ts'
import type { Command } from './commands.ts'
import type { Queries } from './kinds.ts'
import type { App, Fn, Trigger } from './objects.ts'

/** Reads of the replicated state: synchronous and local. */
export interface Reads extends Queries {
  /** Where another trigger answers at the same addresses, though its source reads otherwise. */
  addressClash(trigger: Trigger, ignoredIds?: ReadonlySet<string>): 'source' | 'host' | undefined
}

/** The state as the store offers it, which knows no way to other nodes. */
export interface LocalState extends Reads {
  /** Rejects with `no-leader` when this node does not lead. */
  proposeHere(command: Command): Promise<{ readonly index: number; readonly outcome: Outcome }>
}

/** The state as the API sees it: the wiring adds the way to the leader. */
export interface State extends Reads {
  propose(command: Command): Promise<Outcome>
}

/**
 * The lookups of the invoke path: in memory, no disk, no parsing. `FnRoute` objects are made when a
 * row of the function or of its app changes, not when a call arrives; they are replaced, never
 * mutated, so that identity tells whether anything changed.
 */
export interface Routes {
  fnById(id: string): FnRoute | undefined
  appByName(name: string): App | undefined
  /** Undefined when the app has no http trigger with exactly this source. */
  fnBySource(app: App, source: string): FnRoute | undefined
  /** The most exact of the app's patterns for this path, which is as it was sent. */
  fnByPath(app: App, method: string, path: string): FoundRoute | undefined
  /** Whether any function has a host name of its own. */
  readonly hasHosts: boolean
  isHost(name: string): boolean
  fnByHost(name: string, method: string, path: string): FoundRoute | undefined
}

/** The route that a pattern matched. */
export interface FoundRoute {
  readonly route: FnRoute
  /** The part of the path that is the address; undefined where all of it is. */
  readonly prefix: string | undefined
  /** The values of the parameters, `id=7&name=a%20b`. */
  readonly parameters: string
}

export interface FnRoute {
  readonly app: App
  readonly fn: Fn
  /** Set on a route to one version, whose instances are kept apart under this id. */
  readonly id?: string
}
