import * as is from '../../../base/shape.ts'
import type { Fn } from '../../../model/objects.ts'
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
import { findApp } from './apps.ts'
import { recordDeletedFn } from './deleted-fns.ts'

export type FnCommand =
  | { readonly type: 'fn.create'; readonly fn: Fn }
  | ({ readonly type: 'fn.update' } & Update<FnPatch>)
  | { readonly type: 'fn.delete'; readonly id: string }

export interface FnPatch extends MapsPatch {
  readonly image?: string
  readonly memoryMb?: number
  readonly timeoutS?: number
  readonly idleTimeoutS?: number
}

const runShape = { image: is.text, memoryMb: is.count, timeoutS: is.count, idleTimeoutS: is.count }

export const fnUpdateShape = updateShape({ ...mapsShape, ...runShape })

const tables = `
CREATE TABLE IF NOT EXISTS fns (
  id TEXT PRIMARY KEY NOT NULL, name TEXT NOT NULL, app_id TEXT NOT NULL REFERENCES apps (id),
  image TEXT NOT NULL, memory_mb INTEGER NOT NULL, timeout_s INTEGER NOT NULL,
  idle_timeout_s INTEGER NOT NULL, config TEXT NOT NULL, annotations TEXT NOT NULL,
  shape TEXT NOT NULL, created_ms INTEGER NOT NULL, updated_ms INTEGER NOT NULL,
  UNIQUE (app_id, name)
) STRICT, WITHOUT ROWID;`

const rules: Rules<FnCommand> = {
  'fn.create': {
    since: 1,
    shape: {
      fn: is.object({
        ...objectShape,
        ...runShape,
        appId: is.text,
        config: is.record(is.text),
        shape: is.text,
      }),
    },
    apply: (tx, { fn }) => createFn(tx, fn),
  },
  'fn.update': { since: 1, shape: fnUpdateShape, apply: updateFn },
  'fn.delete': { since: 1, shape: { id: is.text }, apply: (tx, { id }) => deleteFn(tx, id) },
}

const queries = (rows: Rows) => ({
  fn: (id: string) => findFn(rows, id),
  fns: ({ appId, name }: { appId: string; name?: string }, page: Page) =>
    pageOf(rows, 'fns', 'name', { app_id: appId, name }, page).map(fnFrom),
  /** The functions of one app or of all, ordered by id; `after` is an id too. */
  fnsById({ appId }: { appId?: string }, { after, limit }: Page): Fn[] {
    const ofApp = appId === undefined ? '' : 'app_id = ? AND '
    const sql = `SELECT * FROM fns WHERE ${ofApp}id > ? ORDER BY id LIMIT ?`
    return rows.all(sql, ...(appId === undefined ? [] : [appId]), after, limit).map(fnFrom)
  },
})

export const fns = { tables, rules, queries }

function createFn(tx: Tx, given: Fn): Applied {
  const app = findApp(tx, given.appId)
  if (app === undefined) return conflict('app-not-found')
  const fn: Fn = {
    ...given,
    name: given.name.toWellFormed(),
    image: given.image.toWellFormed(),
    config: sortedMap(Object.entries(given.config)),
    annotations: sortedMap(Object.entries(given.annotations)),
    // A function has the shape of its app, whatever the request specified.
    shape: app.shape,
  }
  const taken = 'SELECT 1 FROM fns WHERE (app_id = ? AND name = ?) OR id = ?'
  if (tx.get(taken, fn.appId, fn.name, fn.id) !== undefined) return conflict('fn-exists')
  if (hasTooManyAnnotations(fn.annotations)) return conflict('annotation-too-many')
  tx.run(
    `INSERT INTO fns (id, name, app_id, image, memory_mb, timeout_s, idle_timeout_s, config,
       annotations, shape, created_ms, updated_ms) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`,
    fn.id,
    fn.name,
    fn.appId,
    fn.image,
    fn.memoryMb,
    fn.timeoutS,
    fn.idleTimeoutS,
    JSON.stringify(fn.config),
    JSON.stringify(fn.annotations),
    fn.shape,
    fn.createdMs,
    fn.updatedMs,
  )
  return fnChanged(fn)
}

export function updateFn(tx: Tx, { id, atMs, patch }: Update<FnPatch>): Applied {
  const old = findFn(tx, id)
  if (old === undefined) return conflict('fn-not-found')
  const merged = patchedFn(old, patch)
  if (hasTooManyAnnotations(merged.annotations)) return conflict('annotation-too-many')
  if (isSame(old, merged)) return unchanged(old)
  return putFn(tx, { ...merged, updatedMs: atMs })
}

export function putFn(tx: Tx, fn: Fn): Applied {
  tx.run(
    `UPDATE fns SET image = ?, memory_mb = ?, timeout_s = ?, idle_timeout_s = ?, config = ?,
       annotations = ?, updated_ms = ? WHERE id = ?`,
    fn.image,
    fn.memoryMb,
    fn.timeoutS,
    fn.idleTimeoutS,
    JSON.stringify(fn.config),
    JSON.stringify(fn.annotations),
    fn.updatedMs,
    fn.id,
  )
  return fnChanged(fn)
}

export function patchedFn(old: Fn, patch: FnPatch): Fn {
  return {
    ...old,
    image: patch.image?.toWellFormed() ?? old.image,
    memoryMb: patch.memoryMb ?? old.memoryMb,
    timeoutS: patch.timeoutS ?? old.timeoutS,
    idleTimeoutS: patch.idleTimeoutS ?? old.idleTimeoutS,
    config: mergeConfig(old.config, patch),
    annotations: mergeAnnotations(old.annotations, patch.annotations),
  }
}

function deleteFn(tx: Tx, id: string): Applied {
  if (findFn(tx, id) === undefined) return conflict('fn-not-found')
  const changes: Change[] = []
  for (const row of tx.all('SELECT id FROM triggers WHERE fn_id = ? ORDER BY id', id)) {
    changes.push({ kind: 'trigger', id: String(row.id), row: null })
  }
  changes.push({ kind: 'fn', id, row: null })
  recordDeletedFn(tx, id)
  tx.run('DELETE FROM triggers WHERE fn_id = ?', id)
  tx.run('DELETE FROM fns WHERE id = ?', id)
  return done(changes)
}

function fnChanged(fn: Fn): Applied {
  return { outcome: { ok: true, object: fn }, changes: [{ kind: 'fn', id: fn.id, row: fn }] }
}

export function findFn(rows: Rows, id: string): Fn | undefined {
  const row = rows.get('SELECT * FROM fns WHERE id = ?', id)
  return row === undefined ? undefined : fnFrom(row)
}

export function fnFrom(row: Row): Fn {
  return {
    id: text(row, 'id'),
    name: text(row, 'name'),
    appId: text(row, 'app_id'),
    image: text(row, 'image'),
    memoryMb: number(row, 'memory_mb'),
    timeoutS: number(row, 'timeout_s'),
    idleTimeoutS: number(row, 'idle_timeout_s'),
    config: map(row, 'config'),
    annotations: map(row, 'annotations'),
    shape: text(row, 'shape'),
    createdMs: number(row, 'created_ms'),
    updatedMs: number(row, 'updated_ms'),
  }
}
