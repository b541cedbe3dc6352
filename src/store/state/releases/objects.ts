/**
 * The content of releases. A row holds one object for the releases from `since` to before `until`,
 * so a release costs only what has changed. The open rows mirror the app after every command. They
 * are the content of its next release, which is saved by giving it a row in `releases`.
 */

import { assert } from '../../../base/errors.ts'
import { withRestart } from '../../../model/named-volumes/wanted-files.ts'
import type { App, Fn, Trigger } from '../../../model/objects.ts'
import {
  asReleased,
  type ReleaseContent,
  type ReleasedFn,
} from '../../../model/releases/release.ts'
import { finishedMarker } from '../../../model/services/finished.ts'
import { fnFrom } from '../kinds/fns.ts'
import { triggerFrom } from '../kinds/triggers.ts'
import { currentNumberOf } from '../kinds/versions/rollouts.ts'
import { findWantedFiles } from '../kinds/wanted-files.ts'
import { number, type Row, type Rows, type Tx, text } from '../rows.ts'

/** The `until` of an open row. `references.ts` has it too. */
const open = 2 ** 31 - 1

export const objectsTable = `
CREATE TABLE IF NOT EXISTS release_objects (
  id TEXT NOT NULL, since INTEGER NOT NULL, until INTEGER NOT NULL,
  app_id TEXT NOT NULL REFERENCES apps (id) ON DELETE CASCADE, kind TEXT NOT NULL,
  name TEXT NOT NULL, version INTEGER NOT NULL, image TEXT, finished_at TEXT, content TEXT NOT NULL,
  PRIMARY KEY (id, since)
) STRICT;
CREATE INDEX IF NOT EXISTS release_objects_by_since ON release_objects (app_id, since);
CREATE INDEX IF NOT EXISTS release_objects_by_until ON release_objects (app_id, until);`

/** An object in the form of its row. `name` is that of its function, or `''`. */
export interface ReleaseObject extends Partial<Omit<ReleasedFn, 'fn'>> {
  readonly id: string
  readonly kind: 'app' | 'fn' | 'trigger' | 'files'
  readonly name: string
  readonly value: App | Fn | Trigger | ReleaseContent['files']
}

export function appObjectOf(app: App): ReleaseObject {
  return { id: app.id, kind: 'app', name: '', value: asReleased(app) }
}

export function fnObjectOf({ fn, ...rest }: ReleasedFn): ReleaseObject {
  return { id: fn.id, kind: 'fn', name: fn.name, value: asReleased(fn), ...rest }
}

export function triggerObjectOf(trigger: Trigger, fnName = ''): ReleaseObject {
  return { id: trigger.id, kind: 'trigger', name: fnName, value: asReleased(trigger) }
}

export function filesObjectOf(appId: string, files: ReleaseContent['files']): ReleaseObject {
  const value = files && withRestart(files, undefined)
  return { id: `${appId}/files`, kind: 'files', name: '', value }
}

export function presentFnOf(rows: Rows, fn: Fn): ReleasedFn {
  return { fn, version: currentNumberOf(rows, fn.id), finishedAt: fn.annotations[finishedMarker] }
}

export function presentContentOf(rows: Rows, app: App): ReleaseContent {
  const all = (table: string) =>
    rows.all(`SELECT * FROM ${table} WHERE app_id = ? ORDER BY id`, app.id)
  const fns = all('fns').map(row => presentFnOf(rows, fnFrom(row)))
  const files = findWantedFiles(rows, app.id, '')
  return { app, fns, triggers: all('triggers').map(triggerFrom), files }
}

/** The content that the release with this number will have. */
export class Draft {
  readonly appId: string
  readonly number: number
  readonly #tx: Tx

  constructor(tx: Tx, appId: string, number: number) {
    this.#tx = tx
    this.appId = appId
    this.number = number
  }

  /** Returns whether that changes the draft. */
  put({ id, kind, name, value, version = 0, finishedAt }: ReleaseObject): boolean {
    if (value === undefined) return this.remove(id) !== undefined
    const tx = this.#tx
    const content = JSON.stringify(value)
    const holds = (row?: Row) => row?.content === content && row.version === version
    const isChanged = !holds(this.#find(id, open))
    if (isChanged) this.remove(id)
    const same = this.#find(id, isChanged ? this.number : open)
    if (same !== undefined && holds(same)) {
      const sql = `UPDATE release_objects SET until = ?1, finished_at = ?2
        WHERE id = ?3 AND since = ?4 AND (until <> ?1 OR finished_at IS NOT ?2)`
      tx.run(sql, open, finishedAt ?? null, id, number(same, 'since'))
    } else {
      const image = 'image' in value ? value.image : null
      const fields = [this.appId, kind, name, version, image, finishedAt ?? null, content]
      const sql = 'INSERT INTO release_objects VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)'
      tx.run(sql, id, this.number, open, ...fields)
    }
    return isChanged
  }

  /** Returns the name of the object's function, or undefined if the draft did not have it. */
  remove(id: string): string | undefined {
    const row = this.#find(id, open)
    if (row === undefined) return undefined
    const where = 'WHERE id = ? AND until = ?'
    if (row.since === this.number) this.#tx.run(`DELETE FROM release_objects ${where}`, id, open)
    else this.#tx.run(`UPDATE release_objects SET until = ? ${where}`, this.number, id, open)
    return text(row, 'name')
  }

  replace({ app, fns, triggers, files }: ReleaseContent): void {
    const names = new Map(fns.map(({ fn }) => [fn.id, fn.name]))
    const objects = [
      appObjectOf(app),
      ...fns.map(fnObjectOf),
      ...triggers.map(one => triggerObjectOf(one, names.get(one.fnId))),
      filesObjectOf(app.id, files),
    ]
    const ids = new Set(objects.map(({ id }) => id))
    const sql = 'SELECT id FROM release_objects WHERE app_id = ? AND until = ? ORDER BY id'
    for (const row of this.#tx.all(sql, app.id, open))
      if (!ids.has(text(row, 'id'))) this.remove(text(row, 'id'))
    for (const object of objects) this.put(object)
  }

  /** Whether the newest release lacks the version that a function has in the draft. */
  hasNewVersion(id: string): boolean {
    return !this.isSaved(id) && this.#find(id, this.number)?.version !== this.versionOf(id)
  }

  /** The version of a function in the draft, or 0 for another object. */
  versionOf(id: string): number | undefined {
    const row = this.#find(id, open)
    return row && number(row, 'version')
  }

  /** Whether the object is as the newest release has it. */
  isSaved(id: string): boolean {
    return Number(this.#find(id, open)?.since) < this.number
  }

  /** The names of the functions that differ from the newest release. `''` stands for the app. */
  changedNames(): string[] {
    const select = "SELECT name FROM release_objects WHERE app_id = ?1 AND kind <> 'files'"
    const sql = `${select} AND since = ?2 UNION ${select} AND until = ?2 ORDER BY name`
    return this.#tx.all(sql, this.appId, this.number).map(row => text(row, 'name'))
  }

  /** This query does not verify the row, so that damage to the history cannot stop a deploy. */
  #find(id: string, until: number): Row | undefined {
    const sql =
      'SELECT since, name, version, content FROM release_objects WHERE id = ? AND until = ?'
    return this.#tx.get(sql, id, until)
  }
}

export function contentOfRelease(rows: Rows, appId: string, release: number): ReleaseContent {
  const sql = `SELECT * FROM release_objects WHERE app_id = ?1 AND since <= ?2 AND until > ?2
    ORDER BY name, id`
  const byKind = Map.groupBy(rows.all(sql, appId, release), row => row.kind)
  const valuesOf = (kind: string) =>
    (byKind.get(kind) ?? []).map(row => JSON.parse(text(row, 'content')))
  const [app, other] = valuesOf('app')
  assert(app !== undefined && other === undefined, 'a release has one app')
  const fns = (byKind.get('fn') ?? []).map(row => ({
    fn: JSON.parse(text(row, 'content')),
    version: number(row, 'version'),
    finishedAt: row.finished_at === null ? undefined : text(row, 'finished_at'),
  }))
  return { app, fns, triggers: valuesOf('trigger'), files: valuesOf('files')[0] }
}

/** The function with this name as it was last, also if it has been removed. */
export function findLastReleasedFn(rows: Rows, appId: string, name: string): Fn | undefined {
  const sql = `SELECT * FROM release_objects WHERE app_id = ? AND kind = 'fn' AND name = ?
    ORDER BY until DESC LIMIT 1`
  const row = rows.get(sql, appId, name)
  return row && JSON.parse(text(row, 'content'))
}

/** Returns the lookup of the versions that a release has, by the names of their functions. */
export function readVersions(rows: Rows, appId: string): (release: number) => [string, number][] {
  const sql = `SELECT name, version, since, until FROM release_objects
    WHERE app_id = ? AND kind = 'fn' ORDER BY name`
  const all = rows.all(sql, appId)
  return release =>
    all
      .filter(row => Number(row.since) <= release && release < Number(row.until))
      .map(row => [text(row, 'name'), number(row, 'version')])
}

/**
 * Deletes the rows that no release has any more, and returns the IDs of their functions. Only
 * releases before `firstKept` have been dropped.
 */
export function dropUnusedObjects(tx: Tx, appId: string, firstKept: number): string[] {
  const unused = `FROM release_objects WHERE app_id = ?1 AND until <= ?2 AND NOT EXISTS
    (SELECT 1 FROM releases WHERE app_id = ?1 AND number >= since AND number < until)`
  const rows = tx.all(`SELECT id, since, kind ${unused} ORDER BY id, since`, appId, firstKept)
  const sql = 'DELETE FROM release_objects WHERE id = ? AND since = ?'
  for (const row of rows) tx.run(sql, text(row, 'id'), number(row, 'since'))
  return [...new Set(rows.filter(row => row.kind === 'fn').map(row => text(row, 'id')))]
}
