/** The bundles that functions and kept versions refer to, as `bundle:sha256-<hex>`. */
import type { Rows } from './rows.ts'

const prefix = 'bundle:'

/** This query also runs on snapshots. */
export const imagesSql = `SELECT DISTINCT image FROM fns WHERE image GLOB '${prefix}*'
  UNION SELECT image FROM versions WHERE image GLOB '${prefix}*'`

/** The hashes in the rows of `imagesSql`, sorted. */
export function referencedBundles(rows: readonly { readonly image?: unknown }[]): string[] {
  return rows.map(({ image }) => String(image).slice(prefix.length)).sort()
}

/** The functions, as `app/function`, whose current version or canary runs the bundle. */
export function functionsOfBundle(rows: Rows, hash: string): string[] {
  const sql = `SELECT apps.name || '/' || fns.name AS path FROM fns JOIN apps ON apps.id = app_id
    WHERE image = ? OR fns.id IN (SELECT fn_id FROM versions WHERE image = ? AND percent > 0)`
  return rows.all(sql, prefix + hash, prefix + hash).map(({ path }) => String(path))
}
