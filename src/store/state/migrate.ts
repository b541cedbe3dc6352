/**
 * Raises the cluster's version, and applies `migrations.ts` to apps and functions. Only annotations
 * change, so no timestamp, version, deploy record or rollout results. The copies in rollouts and
 * deploy records are migrated too, because a rollback brings them back.
 */

import type { RecordedChange, RecordedFn } from '../../model/deploys/record.ts'
import type { Rollout } from '../../model/deploys/rollout.ts'
import type { App, Fn, Trigger } from '../../model/objects.ts'
import type { Change } from './applied.ts'
import { appFrom } from './kinds/apps.ts'
import { fnFrom } from './kinds/fns.ts'
import { rolloutFrom } from './kinds/rollouts.ts'
import { triggerFrom } from './kinds/triggers.ts'
import { withContent } from './kinds/versions.ts'
import { type Migration, migrations } from './migrations.ts'
import { mergeAnnotations } from './patch.ts'
import { clusterVersionOf, type Row, type Tx, text } from './rows.ts'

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
    if (this.#due.length > 0) this.#updateDeployRecords()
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

  #migrateRollout(rollout: Rollout, oldFn: Fn, triggers?: readonly Trigger[]): Rollout {
    const { image, memoryMb, config, annotations } = rollout.previous
    const served = this.#migrateFn({ ...oldFn, image, memoryMb, config, annotations }, triggers)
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

  #updateDeployRecords(): void {
    const sql = `SELECT * FROM deploy_changes
      WHERE record_id IN (SELECT id FROM deploy_records WHERE app_id = ?)
      ORDER BY record_id, kind, object_id`
    const recorded = readIntact(this.#tx.all(sql, this.#app.id), row => ({
      key: [text(row, 'record_id'), text(row, 'kind'), text(row, 'object_id')],
      kind: row.kind,
      change: JSON.parse(text(row, 'change')),
    }))
    // A function that a deploy has removed comes back with the triggers that went with it.
    const removedTriggers: Trigger[] = recorded
      .filter(({ kind, change }) => kind === 'trigger' && change.before && !change.after)
      .map(({ change }) => change.before)
    const update =
      'UPDATE deploy_changes SET change = ? WHERE record_id = ? AND kind = ? AND object_id = ?'
    for (const { key, kind, change } of recorded) {
      if (kind === 'trigger') continue
      const migrated =
        kind === 'app'
          ? mapChange<App>(change, app => this.#migrateApp(app))
          : mapChange<RecordedFn>(change, fn => this.#migrateRecordedFn(fn, removedTriggers))
      this.#tx.run(update, JSON.stringify(migrated), ...key)
    }
  }

  #migrateRecordedFn(recorded: RecordedFn, removedTriggers: readonly Trigger[]): RecordedFn {
    const { fn, rollout } = recorded
    const exists = this.#oldFns.some(({ id }) => id === fn.id)
    const triggers = exists ? undefined : removedTriggers.filter(({ fnId }) => fnId === fn.id)
    return {
      ...recorded,
      fn: this.#migrateFn(fn, triggers),
      rollout: rollout && this.#migrateRollout(rollout, fn, triggers),
    }
  }
}

function mapChange<T>(change: RecordedChange<T>, migrate: (object: T) => T): RecordedChange<T> {
  const { before, after } = change
  return { before: before && migrate(before), after: after && migrate(after) }
}

/**
 * Leaves out rows that are too damaged to parse, so that they cannot block the upgrade. Their
 * checksums report them, and a repair takes the migrated row from a peer.
 */
function readIntact<T>(rows: readonly Row[], read: (row: Row) => T): T[] {
  return rows.flatMap(row => {
    try {
      return [read(row)]
    } catch {
      return []
    }
  })
}
