/**
 * The one list of migrations of replicated rows. Those of a command version run in the transaction
 * that raises the cluster to it, and on the rows of an older backup from which one app is restored.
 * `migrate.ts` writes their results.
 *
 * Until then, as during a rolling upgrade, the rows are unmigrated, and code must treat them as the
 * last release did. `State.clusterVersion()` changes together with the route table, and every route
 * is then reported to the table's listeners as changed.
 */

import type { Annotations, App, Fn, Trigger } from '../../model/objects.ts'
import { looksCreatedByFn } from '../../model/routing/open-invoke.ts'

/**
 * A migration must be pure, because every member computes it by itself. Joining nodes replay it, so
 * a released one never changes: write keys and values as literals. It may change only settings that
 * replace no instance and that all versions of a function share.
 */
export interface Migration {
  /** The command version whose arrival runs it. */
  readonly version: number
  /** Returns the settings to write. The functions are not yet migrated. */
  readonly app?: (app: App, fns: readonly Fn[]) => Settings | undefined
  /** Returns the settings to write. The app is already migrated. */
  readonly fn?: (fn: Fn, app: App, triggers: readonly Trigger[]) => Settings | undefined
}

/** Annotations with JSON text as values, such as `'true'` or `'"all"'`. `'null'` removes one. */
type Settings = Annotations

/** Leaves out the settings that the object already has, so that its owner's choices stay. */
export function unlessSet({ annotations }: App | Fn, settings: Settings): Settings {
  return Object.fromEntries(Object.entries(settings).filter(([key]) => !(key in annotations)))
}

/** They run in this order. */
export const migrations: readonly Migration[] = [
  {
    version: 13,
    fn: fn => (looksCreatedByFn(fn) ? unlessSet(fn, { 'fnd.io/open-invoke': 'true' }) : undefined),
  },
  // Apps could reach the whole host, and nothing tells which of them have their database there.
  { version: 13, app: app => unlessSet(app, { 'fnd.io/allow-host': '"all"' }) },
  {
    version: 13,
    fn: () => ({
      'fnd-deploy/inherited-restart': 'null',
      'fnd-deploy/open-keys': 'null',
      'fnd-deploy/unapplied-modes': 'null',
    }),
  },
]
