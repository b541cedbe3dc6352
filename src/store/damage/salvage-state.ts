/** Rewrites state.db without its damaged rows, and without those that need them. */
import { Database } from 'bun:sqlite'
import { rmSync } from 'node:fs'
import { fsyncFile } from '../../base/files/fsync.ts'
import { swapIn } from '../snapshot/file.ts'
import type { Row, Rows, SqlValue } from '../state/rows.ts'
import { prepareSchema } from '../state/schema.ts'
import { addSums, type DamagedRow, findDamagedRows, tablesOf } from '../state/sums.ts'
import type { Damage } from './damage.ts'
import { describeRow } from './state-check.ts'

const orphansSql = `
DELETE FROM fns WHERE app_id NOT IN (SELECT id FROM apps);
DELETE FROM secrets WHERE fn_id <> ''
  AND fn_id NOT IN (SELECT id FROM fns UNION SELECT fn_id FROM pending_fns);`

/** Derives the packs in use from the snapshots, and replaces a last snapshot that is gone. */
const volumesSql = `
DELETE FROM volume_packs;
INSERT OR IGNORE INTO volume_packs
  SELECT key, volume_id FROM volume_snapshots, json_each(record, '$.packs');
INSERT OR IGNORE INTO volume_packs SELECT pack.key, volume_id
  FROM volume_snapshots, json_each(record, '$.earlier') one,
    json_each(one.value, '$.ownPacks') pack;
UPDATE volumes SET record = json_patch(json_remove(record, '$.last'), json_object(
  -- The directory of an earlier epoch may now be the only copy of its files.
  'savedEpochs', json_array(),
  'last', json((SELECT json_remove(s.record, '$.packs', '$.earlier') FROM volume_snapshots s
    WHERE volume_id = id ORDER BY number DESC))
)) WHERE record ->> '$.last.number' IS NOT
  (SELECT max(number) FROM volume_snapshots WHERE volume_id = id);`

/** Tables that hold nothing that other rows do not. */
const derivedTables = ['audit_counts', 'volume_packs']

/** The intact rows that `salvageState` drops with the damaged ones. It tries that in memory. */
export function findDependents(path: string): Damage[] {
  using from = new Database(path, { readonly: true })
  using to = new Database(':memory:')
  prepareSchema(to, path)
  to.run('PRAGMA foreign_keys = OFF')
  to.transaction(() => copyIntactRows(from, to))()
  const damaged = findDamagedRows(from)
  const get: Rows['get'] = (sql, ...values) =>
    from.query<Row, SqlValue[]>(sql).get(...values) ?? undefined
  const dependents: Damage[] = []
  for (const { name: table, keyColumns } of tablesOf(to)) {
    if (derivedTables.includes(table)) continue
    const keyOf = (row: Row) => JSON.stringify(keyColumns.map(column => row[column]))
    const known = new Set(rowsOf(to, table).map(keyOf))
    for (const one of damaged) if (one.table === table) known.add(one.key)
    for (const row of rowsOf(from, table).filter(one => !known.has(keyOf(one)))) {
      const found = describeRow({ get }, { table, keyColumns, key: keyOf(row), row })
      dependents.push({ ...found, name: `${found.name}, which depends on a damaged row` })
    }
  }
  return dependents
}

/** The file of an older release may lack the table. */
function* rowsOf(db: Database, table: string): Generator<Row> {
  if (db.query('SELECT 1 FROM sqlite_schema WHERE name = ?').get(table) === null) return
  yield* db.query<Row, []>(`SELECT * FROM ${table} NOT INDEXED`).iterate()
}

export function salvageState(path: string): void {
  const draft = `${path}.new`
  rmSync(draft, { force: true })
  {
    using from = new Database(path, { readwrite: true, create: false })
    using to = new Database(draft, { create: true, readwrite: true })
    // The swap removes the WAL first, so the file must be complete without it.
    from.run('PRAGMA wal_checkpoint(TRUNCATE)')
    prepareSchema(to, draft)
    const [[id] = []] = from.query('PRAGMA application_id').values()
    to.run(`PRAGMA application_id = ${id}; PRAGMA foreign_keys = OFF`)
    to.transaction(() => copyIntactRows(from, to))()
    addSums(to)
  }
  fsyncFile(draft)
  swapIn(draft, path)
}

function copyIntactRows(from: Database, to: Database): void {
  const damaged = findDamagedRows(from)
  const tables = to.query("SELECT name FROM sqlite_schema WHERE type = 'table'").values().flat()
  to.run('DELETE FROM meta')
  for (const table of tables) {
    const own = damaged.filter(one => one.table === table)
    const left = new Set(own.map(({ row }) => JSON.stringify(row)))
    for (const row of rowsOf(from, String(table))) {
      if (!left.has(JSON.stringify(row))) insert(to, String(table), row)
    }
  }
  for (const row of damaged) mend(to, row)
  to.run(orphansSql)
  for (const table of tables) {
    const references = to.query<Row, []>(`PRAGMA foreign_key_list(${table})`).all()
    for (const { from: column, table: parent, to: key } of references) {
      to.run(`DELETE FROM ${table} WHERE ${column} NOT IN (SELECT ${key} FROM ${parent})`)
    }
  }
  to.run(volumesSql)
}

function mend(db: Database, { table, key, keyColumns, row }: DamagedRow): void {
  const keyPart = (column: string): string => JSON.parse(key)[keyColumns.indexOf(column)]
  // An app's functions, secrets and Redis keys are worth more than its own config. Its
  // annotations stay, because its functions would be public without its invoke keys.
  if (table === 'apps' && db.query('SELECT 1 WHERE json_valid(?)').get(row?.annotations ?? null)) {
    insert(db, table, { ...row, config: '{}', syslog_url: '' })
  }
  // The next record counts them again.
  if (table.startsWith('audit')) db.run('DELETE FROM audit_counts')
  // The previous version must not run without one of its secrets.
  if (table === 'rollout_secrets')
    db.run('DELETE FROM rollouts WHERE fn_id = ?', [keyPart('fn_id')])
  // A rollback must neither undo half of a deploy nor skip one. The key contains the app's ID.
  if (['deploy_records', 'deploy_changes', 'deploy_secrets'].includes(table))
    db.run('DELETE FROM deploy_records WHERE instr(?, app_id) > 0', [key])
  // Releases must be whole, and the next one must match the app. Its next change begins them anew.
  if (/^(?:apps|fns|triggers|versions|version_secrets|release_\w+)$/.test(table)) {
    const sql = 'SELECT DISTINCT app_id FROM release_objects WHERE instr(?, id) > 0'
    const owners = db.query<Row, [string]>(sql).all(key)
    for (const appId of [row?.app_id ?? '', ...owners.map(one => one.app_id ?? '')])
      for (const own of ['releases', 'release_objects', 'release_secrets'])
        db.run(`DELETE FROM ${own} WHERE app_id = ?`, [appId])
  }
  // The versions of a function refer to each other. Without any, it is at version 1.
  if (table === 'versions' || table === 'version_secrets') {
    const fnId = keyPart('fn_id')
    db.run('DELETE FROM versions WHERE fn_id = ?', [fnId])
    db.run('DELETE FROM deploy_records WHERE app_id = (SELECT app_id FROM fns WHERE id = ?)', [
      fnId,
    ])
  }
}

function insert(db: Database, table: string, row: Row): void {
  const columns = Object.keys(row)
  const sql = `INSERT OR IGNORE INTO ${table} (${columns}) VALUES (${columns.map(() => '?')})`
  db.query<Row, SqlValue[]>(sql).run(...Object.values(row))
}
