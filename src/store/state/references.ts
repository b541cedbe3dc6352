/** The bundles that functions and kept versions refer to, as `bundle:sha256-<hex>`. */

import { layersSetting } from '../../model/images/stored-image.ts'
import type { Rows } from './rows.ts'

const prefix = 'bundle:'

/** Damaged JSON must not fail a query about all functions. */
function layersIn(column: string, path: string): string {
  const value = `json_extract(${column}, '${path}."${layersSetting}"')`
  return `CASE WHEN json_valid(${column}) THEN '${prefix}' || trim(${value}, '"') END`
}

function codeIn(column: string, path: string): string {
  return `CASE WHEN image GLOB '${prefix}*' THEN image ELSE ${layersIn(column, path)} END`
}

/** The bundle of a row, with its code or its stored image; NULL if it has none. */
export const bundleOfFnSql = codeIn('fns.annotations', '$')
export const bundleOfVersionSql = codeIn('content', '$.annotations')

/** This query also runs on snapshots. */
export const imagesSql = `SELECT image FROM (
    SELECT ${bundleOfFnSql} AS image FROM fns UNION SELECT ${bundleOfVersionSql} FROM versions
  ) WHERE image NOT NULL`

/** The hashes in the rows of `imagesSql`, sorted. */
export function referencedBundles(rows: readonly { readonly image?: unknown }[]): string[] {
  return rows.map(({ image }) => String(image).slice(prefix.length)).sort()
}

/** The functions, as `app/function`, whose current version or canary runs the bundle. */
export function functionsOfBundle(rows: Rows, hash: string): string[] {
  const sql = `SELECT apps.name || '/' || fns.name AS path FROM fns JOIN apps ON apps.id = app_id
    WHERE ${bundleOfFnSql} = ?
      OR fns.id IN (SELECT fn_id FROM versions WHERE ${bundleOfVersionSql} = ? AND percent > 0)`
  return rows.all(sql, prefix + hash, prefix + hash).map(({ path }) => String(path))
}
