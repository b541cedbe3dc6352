/** The logins with which apps pull images. */

import * as is from '../../../../base/shape.ts'
import { loginShape, type RegistryLogin } from '../../../../model/objects.ts'
import type { Applied } from '../../applied.ts'
import { columnsOf } from '../../columns.ts'
import type { DamagePolicies } from '../../damage-policy.ts'
import { conflict, done, rule } from '../../kind.ts'
import type { Rows, Tx } from '../../rows.ts'
import { findApp } from '../apps.ts'

const tables = `
CREATE TABLE IF NOT EXISTS registries (
  app_id TEXT NOT NULL REFERENCES apps (id), host TEXT NOT NULL, username TEXT NOT NULL,
  sealed TEXT NOT NULL, updated_ms INTEGER NOT NULL, PRIMARY KEY (app_id, host)
) STRICT, WITHOUT ROWID;`

const columns = columnsOf('registries', loginShape)

const key = { appId: is.text, host: is.text }

const rules = {
  'registry.set': rule(2, { login: is.object(loginShape) }, (tx, { login }) =>
    setRegistry(tx, login),
  ),
  'registry.delete': rule(2, key, (tx, { appId, host }) => deleteRegistry(tx, appId, host)),
}

const queries = (rows: Rows) => ({
  registries: (appId: string) =>
    rows.all('SELECT * FROM registries WHERE app_id = ? ORDER BY host', appId).map(columns.read),
})

const damage: DamagePolicies<typeof tables> = {
  registries: { row: 'unlisted', stopsOwner: true },
}

export const registries = { tables, damage, rules, queries }

function setRegistry(tx: Tx, login: RegistryLogin): Applied {
  if (findApp(tx, login.appId) === undefined) return conflict('app-not-found')
  tx.run(
    `INSERT INTO registries (app_id, host, username, sealed, updated_ms) VALUES (?, ?, ?, ?, ?)
     ON CONFLICT (app_id, host) DO UPDATE SET username = excluded.username,
       sealed = excluded.sealed, updated_ms = excluded.updated_ms`,
    login.appId,
    login.host,
    login.username.toWellFormed(),
    login.sealed,
    login.updatedMs,
  )
  return done()
}

function deleteRegistry(tx: Tx, appId: string, host: string): Applied {
  const known = 'SELECT 1 FROM registries WHERE app_id = ? AND host = ?'
  if (tx.get(known, appId, host) === undefined) return conflict('registry-not-found')
  tx.run('DELETE FROM registries WHERE app_id = ? AND host = ?', appId, host)
  return done()
}
