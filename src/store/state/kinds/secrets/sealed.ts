/** The columns that hold encrypted values. A new one also needs a case in `mapSealed`. */
import { type Rows, type Tx, text } from '../../rows.ts'

export const sealedColumns = {
  secrets: { key: ['app_id', 'fn_id', 'name'], column: 'sealed' },
  // After `secrets`, so that a rotation also reaches what is copied from there meanwhile.
  rollout_secrets: { key: ['fn_id', 'app_id', 'scope_fn_id', 'name'], column: 'sealed' },
  deploy_secrets: { key: ['record_id', 'app_id', 'fn_id', 'name'], column: 'sealed' },
  version_secrets: { key: ['fn_id', 'version', 'app_id', 'name'], column: 'sealed' },
  release_secrets: { key: ['fn_id', 'version', 'app_id', 'name'], column: 'sealed' },
  registries: { key: ['app_id', 'host'], column: 'sealed' },
  redis_apps: { key: ['app_id'], column: 'sealed' },
  certificates: { key: ['name'], column: 'sealed_key' },
  acme_accounts: { key: ['directory'], column: 'sealed_key' },
  webhook: { key: ['id'], column: 'sealed' },
  offsite: { key: ['id'], column: 'sealed' },
} as const

export type SealedTable = keyof typeof sealedColumns
export const sealedTables = Object.keys(sealedColumns) as SealedTable[]

export interface SealedValue {
  readonly table: SealedTable
  /** The row's primary key. */
  readonly key: readonly string[]
  readonly sealed: string
}

/** A ciphertext begins with the generation of its key. Released versions know only the first. */
export function prefixOf(generation: number): string {
  return generation === 0 ? 'v1.' : `k${generation}.`
}

/** Undefined if the text is no ciphertext. */
export function generationOf(sealed: string): number | undefined {
  const found = /^(?:v1|k(\d{1,9}))\./.exec(sealed)
  return found === null ? undefined : Number(found[1] ?? 0)
}

export function isSealedBefore(sealed: string, generation: number): boolean {
  return (generationOf(sealed) ?? generation) < generation
}

/** The nonce, which is new whenever a value is set, and stays when it is re-encrypted. */
export function identityOfSealed(sealed: string): string {
  const start = sealed.indexOf('.') + 1
  return sealed.slice(start, start + 16)
}

/** The values after the row with the key `after`, which is empty for the first page. */
export function sealedPage(
  rows: Rows,
  table: SealedTable,
  after: readonly string[],
  limit: number,
): SealedValue[] {
  const { key, column } = sealedColumns[table]
  const rest = after.length === 0 ? '' : `AND (${key}) > (${key.map(() => '?')})`
  const sql = `SELECT ${key}, ${column} FROM ${table} WHERE ${column} <> '' ${rest}
    ORDER BY ${key} LIMIT ?`
  return rows
    .all(sql, ...after, limit)
    .map(row => ({ table, key: key.map(name => text(row, name)), sealed: text(row, column) }))
}

/** Leaves a row alone that has the key of this generation: it was set after it was read. */
export function replaceSealed(tx: Tx, value: SealedValue, generation: number): void {
  const { table, sealed } = value
  const { key, column } = sealedColumns[table]
  const where = `WHERE (${key}) = (${key.map(() => '?')})`
  const row = tx.get(`SELECT ${column} FROM ${table} ${where}`, ...value.key)
  if (row === undefined || !isSealedBefore(text(row, column), generation)) return
  tx.run(`UPDATE ${table} SET ${column} = ? ${where}`, sealed, ...value.key)
}
