/** Reads and writes the rows of a table by their shape: `appId` is the column `app_id`. */
import type { Check, Fields } from '../../base/shape.ts'
import { map, number, type Row, type Rows, type SqlValue, type Tx, text } from './rows.ts'

type Value = string | number | Readonly<Record<string, string>>
type Write<T> = (tx: Tx, object: T) => void

export interface Columns<T> {
  /** The fields have the order of the shape, which reaches the state hash through outcomes. */
  readonly read: (row: Row) => T
  /** For a table whose key is the first field. */
  readonly find: (rows: Rows, key: string | number) => T | undefined
  readonly insert: Write<T>
  readonly replace: Write<T>
  /** Returns a function that writes only these fields, to the row that `find` would return. */
  readonly updater: (...fields: (keyof T & string)[]) => Write<T>
}

export function columnsOf<S extends Readonly<Record<string, Check<Value>>>>(
  table: string,
  shape: S,
): Columns<Fields<S>> {
  const fields = Object.keys(shape)
  const [keyField = ''] = fields
  const columns = Object.entries(shape).map(([field, check]) => ({
    field,
    name: columnName(field),
    read: readerFor(check),
  }))
  const read = (row: Row): Fields<S> => {
    // A copy of the shape has room for all fields at once. This runs for every row at the start.
    const object: Record<string, unknown> = { ...shape }
    for (const column of columns) object[column.field] = column.read(row, column.name)
    return object as Fields<S>
  }
  const into = `INTO ${table} (${fields.map(columnName)}) VALUES (${fields.map(() => '?')})`
  const byKey = `WHERE ${columnName(keyField)} = ?`
  const select = `SELECT * FROM ${table} ${byKey}`
  return {
    read,
    find: (rows, key) => {
      const row = rows.get(select, key)
      return row && read(row)
    },
    insert: writer(`INSERT ${into}`, fields),
    replace: writer(`REPLACE ${into}`, fields),
    updater: (...changed) => {
      const assignments = changed.map(field => `${columnName(field)} = ?`)
      return writer(`UPDATE ${table} SET ${assignments} ${byKey}`, [...changed, keyField])
    },
  }
}

function columnName(field: string): string {
  return field.replace(/[A-Z]/g, letter => `_${letter.toLowerCase()}`)
}

/** A stored value needs only the right type, because a later fnd may allow more than the check. */
function readerFor(check: Check<Value>): (row: Row, column: string) => Value {
  if (check({})) return map
  return check(1) ? number : text
}

function writer(sql: string, fields: readonly string[]): Write<object> {
  return (tx, object) => tx.run(sql, ...fields.map(field => encode(Reflect.get(object, field))))
}

function encode(value: Value | null): SqlValue {
  return typeof value === 'object' && value !== null ? JSON.stringify(value) : value
}
