/** The bundles that functions and kept versions refer to, as `bundle:sha256-<hex>`. */

import { bundleSettings } from '../../model/images/stored-image.ts'
import type { Rows } from './rows.ts'

const prefix = 'bundle:'

/** Selects `fields` and `bundle`: for each row its code, or its stored image and mounted files. */
function selectBundles(fields: string, table: string, column: string, path: string): string[] {
  // Damaged JSON must not fail a query about all functions.
  return bundleSettings.map(
    key => `SELECT ${fields}, CASE WHEN image GLOB '${prefix}*' THEN image
      WHEN json_valid(${column})
      THEN '${prefix}' || trim(json_extract(${column}, '${path}."${key}"'), '"') END AS bundle
    FROM ${table}`,
  )
}

/** A table of `fn_id`, `percent` and `bundle`, which is NULL in some rows. Rows may repeat. */
export const referencesSql = `(${[
  ...selectBundles('id AS fn_id, 100 AS percent', 'fns', 'annotations', '$'),
  ...selectBundles('fn_id, percent', 'versions', 'content', '$.annotations'),
].join(' UNION ALL ')})`

const removed = `deploy_changes JOIN deploy_records ON id = record_id WHERE image NOT NULL`
/** The open rows are the same as the present functions and files. */
const released = `release_objects WHERE until < ${2 ** 31 - 1}`

/** A table of `app_id` and `bundle`, for the code and the files that a rollback can bring back. */
export const releasedReferencesSql = `(${[
  ...selectBundles('app_id', removed, 'change', '$.before.fn.annotations'),
  ...selectBundles('app_id', `${released} AND kind = 'fn'`, 'content', '$.annotations'),
  `SELECT app_id, '${prefix}' || json_extract(value, '$.bundle') FROM
    (SELECT app_id, content FROM ${released} AND kind = 'files' AND json_valid(content)),
    json_each(content)`,
].join(' UNION ALL ')})`

/** A table of `app_id` and `bundle`, for the files that synced volumes have, or can go back to. */
export const wantedReferencesSql = `(
  SELECT app_id, '${prefix}' || json_extract(value, '$.bundle') AS bundle
  FROM wanted_files, json_each(CASE WHEN json_valid(sources) THEN sources ELSE '[]' END))`

/** This query also runs on snapshots. */
export const imagesSql = `SELECT bundle AS image FROM ${referencesSql} WHERE bundle NOT NULL
  UNION SELECT bundle FROM ${releasedReferencesSql} WHERE bundle NOT NULL
  UNION SELECT bundle FROM ${wantedReferencesSql} WHERE bundle NOT NULL`

/** The hashes in the rows of `imagesSql`, sorted. */
export function referencedBundles(rows: readonly { readonly image?: unknown }[]): string[] {
  return rows.map(({ image }) => String(image).slice(prefix.length)).sort()
}

/** The functions, as `app/function`, whose current version or canary runs the bundle. */
export function functionsOfBundle(rows: Rows, hash: string): string[] {
  const sql = `SELECT apps.name || '/' || fns.name AS path FROM fns JOIN apps ON apps.id = app_id
    WHERE fns.id IN (SELECT fn_id FROM ${referencesSql} WHERE bundle = ? AND percent > 0)`
  return rows.all(sql, prefix + hash).map(({ path }) => String(path))
}
