/** The bundles that functions and kept versions refer to, as `bundle:sha256-<hex>`. */
const prefix = 'bundle:'

/** This query also runs on snapshots. */
export const imagesSql = `SELECT DISTINCT image FROM fns WHERE image GLOB '${prefix}*'
  UNION SELECT image FROM versions WHERE image GLOB '${prefix}*'`

/** The hashes in the rows of `imagesSql`, sorted. */
export function referencedBundles(rows: readonly { readonly image?: unknown }[]): string[] {
  return rows.map(({ image }) => String(image).slice(prefix.length)).sort()
}
