import * as is from '../../../base/shape.ts'
import { type Fn, fnShape } from '../../../model/objects.ts'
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
import { type Page, pageOf, type Rows, sortedMap, type Tx } from '../rows.ts'
import { findApp } from './apps.ts'
import { recordDeletedFn } from './deleted-fns.ts'
import { contradictsPendingFn, deletePendingFn } from './secrets/pending-fns.ts'

export type FnCommand = CommandOf<typeof rules>

export type FnPatch = is.Infer<typeof isPatch>
const isPatch = is.partial({
  ...mapsShape,
  image: is.text,
  memoryMb: is.count,
  timeoutS: is.count,
  idleTimeoutS: is.count,
})

export const fnUpdateShape = updateShape(isPatch)

const tables = `
CREATE TABLE IF NOT EXISTS fns (
  id TEXT PRIMARY KEY NOT NULL, name TEXT NOT NULL, app_id TEXT NOT NULL REFERENCES apps (id),
  image TEXT NOT NULL, memory_mb INTEGER NOT NULL, timeout_s INTEGER NOT NULL,
  idle_timeout_s INTEGER NOT NULL, config TEXT NOT NULL, annotations TEXT NOT NULL,
  shape TEXT NOT NULL, created_ms INTEGER NOT NULL, updated_ms INTEGER NOT NULL,
  UNIQUE (app_id, name)
) STRICT, WITHOUT ROWID;`

const columns = columnsOf('fns', fnShape)
const updateRow = columns.updater(
  'image',
  'memoryMb',
  'timeoutS',
  'idleTimeoutS',
  'config',
  'annotations',
  'updatedMs',
)
export const { find: findFn, read: fnFrom } = columns

const rules = {
  'fn.create': rule(1, { fn: is.object(fnShape) }, (tx, { fn }) => createFn(tx, fn)),
  'fn.update': rule(1, fnUpdateShape, updateFn),
  'fn.delete': rule(1, { id: is.text }, (tx, { id }) => deleteFn(tx, id)),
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

const damage: DamagePolicies<typeof tables> = {
  fns: { row: 'unlisted', stopsOwner: true },
}

export const fns = { tables, damage, rules, queries }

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
  if (contradictsPendingFn(tx, { ...fn, fnId: fn.id })) return conflict('pending-secrets-conflict')
  deletePendingFn(tx, fn.id)
  columns.insert(tx, fn)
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
  updateRow(tx, fn)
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
