/**
 * Raises the cluster's version, and applies `migrations.ts` to apps and functions. Only annotations
 * change, so no timestamp, version, release or rollout results. The copies in rollouts and
 * releases are migrated too, because a rollback brings them back.
 */

import type { Rollout } from '../../model/deploys/rollout.ts'
import type { App, Fn, Trigger } from '../../model/objects.ts'
import { releasesSince } from '../../model/releases/release.ts'
import type { Change } from './applied.ts'
import { appFrom } from './kinds/apps.ts'
import { findFn, fnFrom } from './kinds/fns.ts'
import { triggerFrom } from './kinds/triggers.ts'
import { rolloutFrom } from './kinds/versions/rollouts.ts'
import { withContent } from './kinds/versions/versions.ts'
import { type Migration, migrations } from './migrations.ts'
import { mergeAnnotations } from './patch.ts'
import { migrateRecords } from './releases/convert.ts'
import { clusterVersionOf, number, type Tx, text } from './rows.ts'

/**
 * Every app and function counts as changed, also without a migration, because a default that
 * depends on the cluster's version may now apply to it.
 */
export function raiseClusterVersion(tx: Tx, version: number, list = migrations): Change[] {
  const from = clusterVersionOf(tx)
  if (version <= from) return []
  tx.run('UPDATE meta SET cluster_version = ?', version)
  const due = list.filter(one => one.version > from && one.version <= version)
  const apps = readIntact(tx.all('SELECT * FROM apps ORDER BY id'), appFrom)
  if (from < releasesSince && version >= releasesSince)
    readIntact(apps, app => migrateRecords(tx, app))
  const changes = apps.flatMap(app => new AppMigration(tx, due, app).run())
  return [{ kind: 'cluster-version', id: version }, ...changes]
}

/** Migrates one app with all that belongs to it. */
class AppMigration {
  readonly #tx: Tx
  readonly #due: readonly Migration[]
  readonly #oldApp: App
  readonly #app: App
  readonly #oldFns: readonly Fn[]
  readonly #triggersByFn: ReadonlyMap<string, readonly Trigger[]>

  constructor(tx: Tx, due: readonly Migration[], app: App) {
    const rowsOf = (table: string) =>
      tx.all(`SELECT * FROM ${table} WHERE app_id = ? ORDER BY id`, app.id)
    this.#tx = tx
    this.#due = due
    this.#oldApp = app
    this.#oldFns = readIntact(rowsOf('fns'), fnFrom)
    this.#triggersByFn = Map.groupBy(readIntact(rowsOf('triggers'), triggerFrom), one => one.fnId)
    this.#app = this.#migrateApp(app)
  }

  run(): Change[] {
    this.#store('apps', this.#oldApp, this.#app)
    const changes: Change[] = [{ kind: 'app', id: this.#app.id, row: this.#app }]
    for (const old of this.#oldFns) {
      const fn = this.#migrateFn(old)
      this.#store('fns', old, fn)
      changes.push({ kind: 'fn', id: fn.id, row: fn }, ...this.#updateRollout(old))
    }
    if (this.#due.length > 0) this.#updateReleases()
    return changes
  }

  #migrateApp(old: App): App {
    let app = old
    for (const migration of this.#due) {
      const settings = migration.app?.(app, this.#oldFns)
      app = { ...app, annotations: mergeAnnotations(app.annotations, settings) }
    }
    return app
  }

  #migrateFn(old: Fn, triggers = this.#triggersByFn.get(old.id) ?? []): Fn {
    const sql = 'SELECT * FROM versions WHERE fn_id = ? AND content NOT NULL ORDER BY number'
    const versions = readIntact(this.#tx.all(sql, old.id), row =>
      withContent(old, JSON.parse(text(row, 'content'))),
    )
    let fn = old
    for (const migration of this.#due) {
      const settings = migration.fn?.(fn, this.#app, triggers, versions)
      fn = { ...fn, annotations: mergeAnnotations(fn.annotations, settings) }
    }
    return fn
  }

  #migrateRollout(rollout: Rollout, oldFn: Fn): Rollout {
    const { image, memoryMb, config, annotations } = rollout.previous
    const served = this.#migrateFn({ ...oldFn, image, memoryMb, config, annotations })
    return { ...rollout, previous: { ...rollout.previous, annotations: served.annotations } }
  }

  #store(table: 'apps' | 'fns', old: App | Fn, { id, annotations }: App | Fn): void {
    if (annotations === old.annotations) return
    const sql = `UPDATE ${table} SET annotations = ? WHERE id = ?`
    this.#tx.run(sql, JSON.stringify(annotations), id)
  }

  #updateRollout(oldFn: Fn): Change[] {
    const { id } = oldFn
    const rows = this.#tx.all('SELECT * FROM rollouts WHERE fn_id = ?', id)
    const [old] = readIntact(rows, rolloutFrom)
    if (old === undefined) return []
    const rollout = this.#migrateRollout(old, oldFn)
    if (rollout.previous.annotations === old.previous.annotations) return []
    const sql = 'UPDATE rollouts SET previous = ? WHERE fn_id = ?'
    this.#tx.run(sql, JSON.stringify(rollout.previous), id)
    return [{ kind: 'rollout', id, row: rollout }]
  }

  #updateReleases(): void {
    const sql = 'SELECT * FROM release_objects WHERE app_id = ? ORDER BY id, since'
    const objects = readIntact(this.#tx.all(sql, this.#app.id), row => ({
      key: [text(row, 'id'), number(row, 'since')],
      kind: row.kind,
      value: JSON.parse(text(row, 'content')),
    }))
    // A function that has been removed comes back with the triggers that went with it.
    const triggers = objects.filter(({ kind }) => kind === 'trigger').map(({ value }) => value)
    const triggersOf = ({ id }: Fn): Trigger[] | undefined =>
      findFn(this.#tx, id) ? undefined : triggers.filter(({ fnId }) => fnId === id)
    const update = 'UPDATE release_objects SET content = ? WHERE id = ? AND since = ?'
    for (const { key, kind, value } of objects.filter(one =>
      /^(?:app|fn)$/.test(String(one.kind)),
    )) {
      const migrated =
        kind === 'app' ? this.#migrateApp(value) : this.#migrateFn(value, triggersOf(value))
      this.#tx.run(update, JSON.stringify(migrated), ...key)
    }
  }
}

/**
 * Leaves out rows that are too damaged to parse, so that they cannot block the upgrade. Their
 * checksums report them, and a repair takes the migrated row from a peer.
 */
function readIntact<R, T>(rows: readonly R[], read: (row: R) => T): T[] {
  return rows.flatMap(row => {
    try {
      return [read(row)]
    } catch {
      return []
    }
  })
}
