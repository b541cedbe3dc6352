import type { ErrorCode } from '../../../base/errors.ts'
import * as is from '../../../base/shape.ts'
import { type Trigger, triggerShape } from '../../../model/objects.ts'
import { methodsOverlap } from '../../../model/routing/methods.ts'
import type { Applied, Change } from '../applied.ts'
import { columnsOf } from '../columns.ts'
import type { DamagePolicies } from '../damage-policy.ts'
import { type CommandOf, conflict, done, rule } from '../kind.ts'
import {
  hasTooManyAnnotations,
  isSame,
  mergeAnnotations,
  type Update,
  unchanged,
  updateShape,
} from '../patch.ts'
import {
  clusterVersionOf,
  type Page,
  pageOf,
  type Row,
  type Rows,
  sortedMap,
  type Tx,
} from '../rows.ts'
import { findApp } from './apps.ts'
import { findFn } from './fns.ts'

export type TriggerCommand = CommandOf<typeof rules>

export type TriggerPatch = is.Infer<typeof isPatch>
const isPatch = is.partial({
  name: is.text,
  fnId: is.text,
  source: is.text,
  annotations: is.record(is.text),
})

/** The cluster version from which triggers with different methods may have one source. */
export const sharedSourcesSince = 5

const tables = `
CREATE TABLE IF NOT EXISTS triggers (
  id TEXT PRIMARY KEY NOT NULL, name TEXT NOT NULL, app_id TEXT NOT NULL REFERENCES apps (id),
  fn_id TEXT NOT NULL REFERENCES fns (id), type TEXT NOT NULL, source TEXT NOT NULL,
  annotations TEXT NOT NULL, created_ms INTEGER NOT NULL, updated_ms INTEGER NOT NULL,
  UNIQUE (app_id, type, source), UNIQUE (app_id, fn_id, name)
) STRICT, WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS triggers_by_name ON triggers (app_id, name, id);
CREATE INDEX IF NOT EXISTS triggers_by_fn ON triggers (fn_id, name);
CREATE INDEX IF NOT EXISTS triggers_by_source ON triggers (app_id, source, id);`

const columns = columnsOf('triggers', { ...triggerShape, type: is.text })
const updateRow = columns.updater('name', 'fnId', 'type', 'source', 'annotations', 'updatedMs')

const rules = {
  'trigger.create': rule(1, { trigger: is.object(triggerShape) }, (tx, { trigger }) =>
    createTrigger(tx, trigger),
  ),
  'trigger.update': rule(1, updateShape(isPatch), updateTrigger),
  'trigger.delete': rule(1, { id: is.text }, (tx, { id }) => deleteTrigger(tx, id)),
}

const queries = (rows: Rows) => ({
  trigger: (id: string) => findTrigger(rows, id),
  /** Oldest first. Several triggers share a source if their methods differ. */
  triggersAt: (appId: string, source: string) => triggersAt(rows, appId, source),
  /** Names are unique within one function only; triggers of one name are ordered by id. */
  triggers(filter: { appId: string; fnId?: string; name?: string }, page: Page): Trigger[] {
    const columns = { app_id: filter.appId, fn_id: filter.fnId, name: filter.name }
    return pageOf(rows, 'triggers', 'name, id', columns, page).map(triggerFrom)
  },
})

const damage: DamagePolicies<typeof tables> = {
  triggers: { row: 'absent' },
}

export const triggers = { tables, damage, rules, queries }

function createTrigger(tx: Tx, given: Trigger): Applied {
  const trigger: Trigger = {
    ...given,
    name: given.name.toWellFormed(),
    source: given.source.toWellFormed(),
    annotations: sortedMap(Object.entries(given.annotations)),
  }
  if (findApp(tx, trigger.appId) === undefined) return conflict('app-not-found')
  const clash = triggerClash(tx, trigger)
  if (clash !== undefined) return conflict(clash)
  if (findTrigger(tx, trigger.id) !== undefined) return conflict('trigger-exists')
  if (hasTooManyAnnotations(trigger.annotations)) return conflict('annotation-too-many')
  columns.insert(tx, { ...trigger, type: typeColumn(tx, trigger) })
  return triggerChanged(trigger)
}

function updateTrigger(tx: Tx, { id, atMs, patch }: Update<TriggerPatch>): Applied {
  const old = findTrigger(tx, id)
  if (old === undefined) return conflict('trigger-not-found')
  const merged = patchedTrigger(old, patch)
  // Fn's server skips this check on PUT and responds with 500; fnd checks as it does on create.
  const clash = triggerClash(tx, merged)
  if (clash !== undefined) return conflict(clash)
  if (hasTooManyAnnotations(merged.annotations)) return conflict('annotation-too-many')
  if (isSame(old, merged)) return unchanged(old)
  const trigger = { ...merged, updatedMs: atMs }
  updateRow(tx, { ...trigger, type: typeColumn(tx, trigger) })
  return triggerChanged(trigger)
}

export function patchedTrigger(old: Trigger, patch: TriggerPatch): Trigger {
  return {
    ...old,
    name: patch.name?.toWellFormed() ?? old.name,
    fnId: patch.fnId ?? old.fnId,
    source: patch.source?.toWellFormed() ?? old.source,
    annotations: mergeAnnotations(old.annotations, patch.annotations),
  }
}

function deleteTrigger(tx: Tx, id: string): Applied {
  if (findTrigger(tx, id) === undefined) return conflict('trigger-not-found')
  tx.run('DELETE FROM triggers WHERE id = ?', id)
  return done([{ kind: 'trigger', id, row: null }])
}

/** Finds the conflict that prevents this trigger, in Fn's order of checks. */
function triggerClash(tx: Tx, trigger: Trigger): ErrorCode | undefined {
  const fn = findFn(tx, trigger.fnId)
  if (fn === undefined) return 'fn-not-found'
  if (fn.appId !== trigger.appId) return 'trigger-fn-not-owned'
  if (isSourceTaken(tx, trigger)) return 'trigger-source-exists'
  const nameTaken = tx.get(
    'SELECT 1 FROM triggers WHERE app_id = ? AND fn_id = ? AND name = ? AND id <> ?',
    trigger.appId,
    trigger.fnId,
    trigger.name,
    trigger.id,
  )
  return nameTaken === undefined ? undefined : 'trigger-exists'
}

function isSourceTaken(tx: Tx, trigger: Trigger): boolean {
  const others = othersAtSource(tx, trigger)
  if (others.length === 0) return false
  // Only for the replay of old entries, which refused a second trigger at a source.
  if (clusterVersionOf(tx) < sharedSourcesSince) return true
  return others.some(other => methodsOverlap(other.annotations, trigger.annotations))
}

/**
 * The table keeps Fn's `UNIQUE (app_id, type, source)`, since older nodes receive it in snapshots
 * and refuse another schema. A row that shares a source satisfies the constraint by adding its id
 * to `type`, a column whose value is never used.
 */
function typeColumn(tx: Tx, trigger: Trigger): string {
  return othersAtSource(tx, trigger).length === 0 ? trigger.type : `${trigger.type} ${trigger.id}`
}

function othersAtSource(rows: Rows, { id, appId, source }: Trigger): Trigger[] {
  return triggersAt(rows, appId, source).filter(other => other.id !== id)
}

function triggersAt(rows: Rows, appId: string, source: string): Trigger[] {
  const sql = 'SELECT * FROM triggers WHERE app_id = ? AND source = ? ORDER BY id'
  return rows.all(sql, appId, source).map(triggerFrom)
}

function triggerChanged(trigger: Trigger): Applied {
  const change: Change = { kind: 'trigger', id: trigger.id, row: trigger }
  return { outcome: { ok: true, object: trigger }, changes: [change] }
}

export function findTrigger(rows: Rows, id: string): Trigger | undefined {
  const row = rows.get('SELECT * FROM triggers WHERE id = ?', id)
  return row === undefined ? undefined : triggerFrom(row)
}

export function triggerFrom(row: Row): Trigger {
  return { ...columns.read(row), type: 'http' }
}
