import * as is from '../../../base/shape.ts'
import type { App } from '../../../model/objects.ts'
import type { Applied, Change } from '../applied.ts'
import { conflict, done, type Rules } from '../kind.ts'
import {
  hasTooManyAnnotations,
  isSame,
  type MapsPatch,
  mapsShape,
  mergeAnnotations,
  mergeConfig,
  objectShape,
  type Update,
  unchanged,
  updateShape,
} from '../patch.ts'
import {
  map,
  number,
  type Page,
  pageOf,
  type Row,
  type Rows,
  sortedMap,
  type Tx,
  text,
} from '../rows.ts'
import { recordDeletedFn } from './deleted-fns.ts'

export type AppCommand =
  | { readonly type: 'app.create'; readonly app: App }
  | ({ readonly type: 'app.update' } & Update<AppPatch>)
  | { readonly type: 'app.delete'; readonly id: string }

export interface AppPatch extends MapsPatch {
  /** Only compared with the current name; a different one is the conflict `app-name-immutable`. */
  readonly name?: string
  /** `''` clears. */
  readonly syslogUrl?: string
}

const tables = `
CREATE TABLE IF NOT EXISTS apps (
  id TEXT PRIMARY KEY NOT NULL, name TEXT NOT NULL UNIQUE, config TEXT NOT NULL,
  annotations TEXT NOT NULL, syslog_url TEXT NOT NULL, shape TEXT NOT NULL,
  created_ms INTEGER NOT NULL, updated_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;`

const rules: Rules<AppCommand> = {
  'app.create': {
    since: 1,
    shape: {
      app: is.object({
        ...objectShape,
        config: is.record(is.text),
        syslogUrl: is.text,
        shape: is.text,
      }),
    },
    apply: (tx, { app }) => createApp(tx, app),
  },
  'app.update': {
    since: 1,
    shape: updateShape({ ...mapsShape, name: is.text, syslogUrl: is.text }),
    apply: updateApp,
  },
  'app.delete': { since: 1, shape: { id: is.text }, apply: (tx, { id }) => deleteApp(tx, id) },
}

const queries = (rows: Rows) => ({
  app: (id: string) => findApp(rows, id),
  apps: ({ name }: { name?: string }, page: Page) =>
    pageOf(rows, 'apps', 'name', { name }, page).map(appFrom),
})

export const apps = { tables, rules, queries }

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
  if (hasTooManyAnnotations(app.annotations)) return conflict('annotation-too-many')
  tx.run(
    `INSERT INTO apps (id, name, config, annotations, syslog_url, shape, created_ms, updated_ms)
     VALUES (?, ?, ?, ?, ?, ?, ?, ?)`,
    app.id,
    app.name,
    JSON.stringify(app.config),
    JSON.stringify(app.annotations),
    app.syslogUrl,
    app.shape,
    app.createdMs,
    app.updatedMs,
  )
  return appChanged(app)
}

function updateApp(tx: Tx, { id, atMs, patch }: Update<AppPatch>): Applied {
  const old = findApp(tx, id)
  if (old === undefined) return conflict('app-not-found')
  if (patch.name !== undefined && patch.name !== old.name) return conflict('app-name-immutable')
  const merged = patchedApp(old, patch)
  if (hasTooManyAnnotations(merged.annotations)) return conflict('annotation-too-many')
  if (isSame(old, merged)) return unchanged(old)
  const app = { ...merged, updatedMs: atMs }
  tx.run(
    'UPDATE apps SET config = ?, annotations = ?, syslog_url = ?, updated_ms = ? WHERE id = ?',
    JSON.stringify(app.config),
    JSON.stringify(app.annotations),
    app.syslogUrl,
    app.updatedMs,
    id,
  )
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
  if (tx.get('SELECT 1 FROM redis_apps WHERE app_id = ?', id) !== undefined) {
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

export function findApp(rows: Rows, id: string): App | undefined {
  const row = rows.get('SELECT * FROM apps WHERE id = ?', id)
  return row === undefined ? undefined : appFrom(row)
}

export function appFrom(row: Row): App {
  return {
    id: text(row, 'id'),
    name: text(row, 'name'),
    config: map(row, 'config'),
    annotations: map(row, 'annotations'),
    syslogUrl: text(row, 'syslog_url'),
    shape: text(row, 'shape'),
    createdMs: number(row, 'created_ms'),
    updatedMs: number(row, 'updated_ms'),
  }
}
