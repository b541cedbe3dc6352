/**
 * The one list of migrations of replicated rows. Those of a command version run in the transaction
 * that raises the cluster to it, and on the rows of an older backup from which one app is restored.
 * `migrate.ts` writes their results. Decision 0011 lists the migrations of a node's own files.
 *
 * Until then, as during a rolling upgrade, the rows are unmigrated, and code must treat them as
 * fnd's previous version did. `State.clusterVersion()` changes together with the route table, and
 * every route is then reported to the table's listeners as changed.
 */

import { parseExact, stringifyExact } from '../../base/parse/json-text.ts'
import type { Annotations, App, Fn, Trigger } from '../../model/objects.ts'
import { looksCreatedByFn } from '../../model/routing/open-invoke.ts'
import { published } from '../../model/settings/sections/published.ts'
import { service } from '../../model/settings/sections/service.ts'
import { readSettings } from '../../model/settings/setting.ts'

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
  /**
   * Returns the settings to write. The app is already migrated. `versions` has the function as it
   * would be in each of its other kept versions.
   */
  readonly fn?: (
    fn: Fn,
    app: App,
    triggers: readonly Trigger[],
    versions: readonly Fn[],
  ) => Settings | undefined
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
    fn: () => ({ 'fnd-deploy/inherited-restart': 'null', 'fnd-deploy/open-keys': 'null' }),
  },
  { version: 13, app: () => ({ 'fnd.io/service-names': 'null' }) },
  // Without the marker, a port in both `port` and `tcp` refused visitors, also after a rollback.
  {
    version: 13,
    fn: (fn, _app, _triggers, versions) => {
      if ('fnd-deploy/shared-port' in fn.annotations) return { 'fnd-deploy/shared-port': 'null' }
      return [fn, ...versions].some(namesPortTwice) ? { 'fnd.io/tcp-only': 'true' } : undefined
    },
  },
  { version: 13, fn: rewriteAwsSchedules },
  // Without `any-port`, `instances` had no effect, and an upgrade must not start or stop instances.
  {
    version: 13,
    fn: ({ annotations }) =>
      annotations['fnd.io/any-port'] === 'true' && 'fnd.io/commands' in annotations
        ? undefined
        : { 'fnd.io/instances': 'null' },
  },
  // A volume would tie the service to one node, so its deploys must not begin to keep a `VOLUME`.
  {
    version: 13,
    fn: ({ annotations }) =>
      'fnd.io/commands' in annotations && !('fnd.io/keep-image-volumes' in annotations)
        ? { 'fnd-deploy/discards-image-volumes': 'true' }
        : undefined,
  },
  // Only a Compose deploy writes both settings. Its next one would add this, and so be a change.
  {
    version: 13,
    fn: fn => {
      const { annotations } = fn
      const isOfCompose =
        annotations['fnd.io/any-port'] === 'true' && annotations['fnd.io/port-variable'] === 'false'
      if (!isOfCompose || annotations['fnd.io/run-once'] === 'true') return undefined
      return unlessSet(fn, { 'fnd.io/keep-container': 'true' })
    },
  },
]

/** `isHttpPortAlsoPrivate` as it was at version 13, which later changes must not affect. */
function namesPortTwice({ annotations }: Fn): boolean {
  const {
    port,
    tcpPorts = [],
    opensAnyPort,
    commands,
    runsOnce,
  } = readSettings(service, annotations)
  const { ports = [] } = readSettings(published, annotations)
  const targets = ports.filter(one => one.protocol === 'tcp').map(one => one.target)
  const isAnyPort = opensAnyPort && commands !== undefined && !runsOnce
  return !isAnyPort && [...tcpPorts, ...targets].some(one => one === port)
}

/**
 * AWS's expressions were once accepted, and read with seconds first and with `?` for `*`. Writes
 * the same times in a form that is still accepted.
 */
function rewriteAwsSchedules({ annotations }: Fn): Settings {
  const rewritten = Object.entries(annotations).flatMap(([key, text]) => {
    const schedule = key.startsWith('fnd.io/schedule.') ? Object(parseExact(text)) : {}
    const fields = String(schedule.cron).trim().split(/\s+/)
    if (fields.length !== 6 || (fields[2] !== '?' && fields[4] !== '?')) return []
    return [[key, stringifyExact({ ...schedule, cron: fields.join(' ').replaceAll('?', '*') })]]
  })
  return Object.fromEntries(rewritten)
}
