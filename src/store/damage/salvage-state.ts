/** Rewrites state.db without its damaged rows, and without those that need them. */
import { Database } from 'bun:sqlite'
import { rmSync } from 'node:fs'
import { fsyncFile } from '../../base/fsync.ts'
import { swapIn } from '../snapshot/file.ts'
import type { Row, SqlValue } from '../state/rows.ts'
import { prepareSchema } from '../state/schema.ts'
import { addSums, type DamagedRow, findDamagedRows } from '../state/sums.ts'

const orphansSql = `
DELETE FROM fns WHERE app_id NOT IN (SELECT id FROM apps);
DELETE FROM secrets WHERE fn_id <> '' AND fn_id NOT IN (SELECT id FROM fns);`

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
    for (const row of from.query<Row, []>(`SELECT * FROM ${table} NOT INDEXED`).iterate()) {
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
}

function mend(db: Database, { table, key, row }: DamagedRow): void {
  // An app's functions, secrets and Redis keys are worth more than its own config. Its
  // annotations stay, because its functions would be public without its invoke keys.
  if (table === 'apps' && db.query('SELECT 1 WHERE json_valid(?)').get(row?.annotations ?? null)) {
    insert(db, table, { ...row, config: '{}', syslog_url: '' })
  }
  // The next record counts them again.
  if (table.startsWith('audit')) db.run('DELETE FROM audit_counts')
  // The versions of a function refer to each other. Without any, it is at version 1.
  if (table === 'versions') db.run('DELETE FROM versions WHERE fn_id = ?', [JSON.parse(key)[0]])
}

function insert(db: Database, table: string, row: Row): void {
  const columns = Object.keys(row)
  const sql = `INSERT OR IGNORE INTO ${table} (${columns}) VALUES (${columns.map(() => '?')})`
  db.query<Row, SqlValue[]>(sql).run(...Object.values(row))
}
