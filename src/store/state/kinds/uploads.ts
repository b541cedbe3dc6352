/** The bundles that the tokens of an app have uploaded, and that the app may therefore run. */

import * as is from '../../../base/shape.ts'
import { columnsOf } from '../columns.ts'
import type { DamagePolicies } from '../damage-policy.ts'
import { done, rule } from '../kind.ts'
import { referencesSql, releasedReferencesSql, wantedReferencesSql } from '../references.ts'
import { type Rows, text } from '../rows.ts'

/** `app` is the app's name. */
const rowShape = { app: is.text, hash: is.text, atMs: is.count }

/** A row is needed only until the deploy. Changing this needs a new command version. */
const keptMs = 86_400_000

const tables = `
CREATE TABLE IF NOT EXISTS uploads (
  app TEXT NOT NULL, hash TEXT NOT NULL, at_ms INTEGER NOT NULL, PRIMARY KEY (app, hash)
) STRICT, WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS uploads_by_time ON uploads (at_ms);`

const columns = columnsOf('uploads', rowShape)

const rules = {
  'bundle.upload': rule(6, rowShape, (tx, upload) => {
    tx.run('DELETE FROM uploads WHERE at_ms < ?', upload.atMs - keptMs)
    columns.replace(tx, upload)
    return done()
  }),
}

const queries = (rows: Rows) => ({
  /** The hashes of the bundles that the app runs, keeps as a version, or has uploaded. */
  bundlesOfApp(name: string): Set<string> {
    const sql = `SELECT substr(bundle, 8) AS hash FROM ${referencesSql} WHERE bundle NOT NULL
        AND fn_id IN (SELECT id FROM fns WHERE app_id = (SELECT id FROM apps WHERE name = ?1))
      UNION SELECT substr(bundle, 8) FROM ${releasedReferencesSql} WHERE bundle NOT NULL
        AND app_id = (SELECT id FROM apps WHERE name = ?1)
      UNION SELECT substr(bundle, 8) FROM ${wantedReferencesSql} WHERE bundle NOT NULL
        AND app_id = (SELECT id FROM apps WHERE name = ?1)
      UNION SELECT hash FROM uploads WHERE app = ?1`
    return new Set(rows.all(sql, name).map(row => text(row, 'hash')))
  },
})

const damage: DamagePolicies<typeof tables> = {
  uploads: { row: 'refused' },
}

export const uploads = { tables, damage, rules, queries }
