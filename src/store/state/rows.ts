/** Reading rows of SQLite. Maps are stored as JSON text, keys sorted. */

/** A page of a list: names ascending as UTF-8 bytes, `name > after`. */
export interface Page {
  /** The last name of the page before; `''` for the first page. */
  readonly after: string
  readonly limit: number
}

export type SqlValue = string | number | null | Uint8Array
export type Row = Readonly<Record<string, SqlValue>>

/**
 * The rows as a command sees them: everything runs inside one transaction, and the same statements
 * in the same order have the same effect. The implementation caches statements by their text.
 */
export interface Tx {
  get(sql: string, ...values: SqlValue[]): Row | undefined
  all(sql: string, ...values: SqlValue[]): Row[]
  run(sql: string, ...values: SqlValue[]): void
}

export type Rows = Pick<Tx, 'get' | 'all'>

export function text(row: Row, column: string): string {
  const value = row[column]
  if (typeof value !== 'string') throw new TypeError(`expected text in column ${column}`)
  return value
}

export function number(row: Row, column: string): number {
  const value = row[column]
  if (typeof value !== 'number') throw new TypeError(`expected a number in column ${column}`)
  return value
}

export function map(row: Row, column: string): Readonly<Record<string, string>> {
  const json = text(row, column)
  // Most maps are empty, and this runs for every row at start.
  return json === '{}' ? {} : JSON.parse(json)
}

/**
 * A comparison of this with a version up to the floor is for replay only: an unapplied entry of an
 * older release, or a joining node's replay, must give its original result. Never delete one.
 */
export function clusterVersionOf(rows: Rows): number {
  return Number(rows.get('SELECT cluster_version FROM meta')?.cluster_version)
}

/** Keys in order of their UTF-16 code units, so that equal maps have equal text on every node. */
export function sortedMap(entries: Iterable<readonly [string, string]>): Record<string, string> {
  const sorted = [...entries].sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0))
  // Not by assignment: `__proto__` is a legal key, and fromEntries makes it an own property.
  return Object.fromEntries(sorted)
}

/** A page by name. The SQL differs only by the filters in use, so few statements are prepared. */
export function pageOf(
  rows: Rows,
  table: string,
  order: string,
  filters: Readonly<Record<string, string | undefined>>,
  page: Page,
): Row[] {
  const conditions: string[] = []
  const values: SqlValue[] = []
  for (const [column, value] of Object.entries(filters)) {
    if (value === undefined) continue
    conditions.push(`${column} = ?`)
    values.push(value)
  }
  if (page.after !== '') {
    conditions.push('name > ?')
    values.push(page.after)
  }
  const where = conditions.length === 0 ? '' : `WHERE ${conditions.join(' AND ')}`
  // With a bare `LIMIT ?`, SQLite would compile the statement again for each run.
  const sql = `SELECT * FROM ${table} ${where} ORDER BY ${order} LIMIT +?`
  if (order !== 'name' || filters.name === undefined) return rows.all(sql, ...values, page.limit)
  // The name is unique. Unlike a list, `get` refuses a damaged row instead of leaving it out.
  const row = rows.get(sql, ...values, page.limit)
  return row === undefined ? [] : [row]
}
