import * as is from '../../../base/shape.ts'
import { type App, appShape } from '../../../model/objects.ts'
import type { Applied, Change } from '../applied.ts'
import { columnsOf } from '../columns.ts'
import type { DamagePolicies } from '../damage-policy.ts'
import { type CommandOf, conflict, done, rule } from '../kind.ts'
import {
  hasTooManyAnnotations,
  isSame,
  mapsShape,
  mergeAnnotations,
  mergeConfig,
  type Update,
  unchanged,
  updateShape,
} from '../patch.ts'
import { clusterVersionOf, type Page, pageOf, type Rows, sortedMap, type Tx } from '../rows.ts'
import { recordDeletedFn } from './deleted-fns.ts'

export type AppCommand = CommandOf<typeof rules>

export type AppPatch = is.Infer<typeof isPatch>
const isPatch = is.partial({
  ...mapsShape,
  /** Only compared with the current name; a different one is the conflict `app-name-immutable`. */
  name: is.text,
  /** `''` clears. */
  syslogUrl: is.text,
})

const tables = `
CREATE TABLE IF NOT EXISTS apps (
  id TEXT PRIMARY KEY NOT NULL, name TEXT NOT NULL UNIQUE, config TEXT NOT NULL,
  annotations TEXT NOT NULL, syslog_url TEXT NOT NULL, shape TEXT NOT NULL,
  created_ms INTEGER NOT NULL, updated_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;`

const columns = columnsOf('apps', appShape)
const updateRow = columns.updater('config', 'annotations', 'syslogUrl', 'updatedMs')
export const { find: findApp, read: appFrom } = columns

const rules = {
  'app.create': rule(1, { app: is.object(appShape) }, (tx, { app }) => createApp(tx, app)),
  'app.update': rule(1, updateShape(isPatch), updateApp),
  'app.delete': rule(1, { id: is.text }, (tx, { id }) => deleteApp(tx, id)),
}

const queries = (rows: Rows) => ({
  app: (id: string) => findApp(rows, id),
  apps: ({ name }: { name?: string }, page: Page) =>
    pageOf(rows, 'apps', 'name', { name }, page).map(appFrom),
})

const damage: DamagePolicies<typeof tables> = {
  apps: { row: 'unlisted', stopsOwner: true },
}

export const apps = { tables, damage, rules, queries }

function isOverLimit(tx: Tx, { annotations }: App): boolean {
  // Only for the replay of old entries, and for the nodes of fnd 0.9.0.
  return hasTooManyAnnotations(annotations, clusterVersionOf(tx) < 13)
}

function createApp(tx: Tx, given: App): Applied {
  const app: App = {
    ...given,
    name: given.name.toWellFormed(),
    config: sortedMap(Object.entries(given.config)),
    annotations: sortedMap(Object.entries(given.annotations)),
    syslogUrl: given.syslogUrl.toWellFormed(),
  }
  // Ids are unique by construction; a clash is refused like a clash of names, never overwritten.
  if (tx.get('SELECT 1 FROM apps WHERE name = ? OR id = ?', app.name, app.id) !== undefined) {
    return conflict('app-exists')
  }
  if (isOverLimit(tx, app)) return conflict('annotation-too-many')
  columns.insert(tx, app)
  return appChanged(app)
}

function updateApp(tx: Tx, { id, atMs, patch }: Update<AppPatch>): Applied {
  const old = findApp(tx, id)
  if (old === undefined) return conflict('app-not-found')
  if (patch.name !== undefined && patch.name !== old.name) return conflict('app-name-immutable')
  const merged = patchedApp(old, patch)
  if (isOverLimit(tx, merged)) return conflict('annotation-too-many')
  if (isSame(old, merged)) return unchanged(old)
  const app = { ...merged, updatedMs: atMs }
  updateRow(tx, app)
  return appChanged(app)
}

export function patchedApp(old: App, patch: AppPatch): App {
  return {
    ...old,
    config: mergeConfig(old.config, patch),
    annotations: mergeAnnotations(old.annotations, patch.annotations),
    syslogUrl: patch.syslogUrl?.toWellFormed() ?? old.syslogUrl,
  }
}

function deleteApp(tx: Tx, id: string): Applied {
  if (findApp(tx, id) === undefined) return conflict('app-not-found')
  const changes: Change[] = []
  for (const row of tx.all('SELECT id FROM triggers WHERE app_id = ? ORDER BY id', id)) {
    changes.push({ kind: 'trigger', id: String(row.id), row: null })
  }
  for (const row of tx.all('SELECT id FROM fns WHERE app_id = ? ORDER BY id', id)) {
    changes.push({ kind: 'fn', id: String(row.id), row: null })
    recordDeletedFn(tx, String(row.id))
  }
  changes.push({ kind: 'app', id, row: null })
  const hasRow = (table: string) => tx.get(`SELECT 1 FROM ${table} WHERE app_id = ?`, id)
  if (hasRow('redis_apps') || hasRow('redis_kept')) {
    changes.push({ kind: 'table', id: 'redis_apps' })
  }
  // These tables were released without `ON DELETE CASCADE`.
  tx.run('DELETE FROM triggers WHERE app_id = ?', id)
  tx.run('DELETE FROM fns WHERE app_id = ?', id)
  tx.run('DELETE FROM registries WHERE app_id = ?', id)
  tx.run('DELETE FROM apps WHERE id = ?', id)
  return done(changes)
}

function appChanged(app: App): Applied {
  return { outcome: { ok: true, object: app }, changes: [{ kind: 'app', id: app.id, row: app }] }
}

/** Marks the app as changed, so that every node replaces the instances whose variables differ. */
export function touchApp(tx: Tx, app: App, atMs: number): Change {
  const updatedMs = Math.max(atMs, app.updatedMs + 1)
  tx.run('UPDATE apps SET updated_ms = ? WHERE id = ?', updatedMs, app.id)
  return { kind: 'app', id: app.id, row: { ...app, updatedMs } }
}
