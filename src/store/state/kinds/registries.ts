/** The logins with which apps pull images. */

import * as is from '../../../base/shape.ts'
import type { RegistryLogin } from '../../../model/objects.ts'
import type { Applied } from '../applied.ts'
import { conflict, done, type Rules } from '../kind.ts'
import { number, type Row, type Rows, type Tx, text } from '../rows.ts'
import { findApp } from './apps.ts'

type RegistryCommand =
  | { readonly type: 'registry.set'; readonly login: RegistryLogin }
  | { readonly type: 'registry.delete'; readonly appId: string; readonly host: string }

const tables = `
CREATE TABLE IF NOT EXISTS registries (
  app_id TEXT NOT NULL REFERENCES apps (id), host TEXT NOT NULL, username TEXT NOT NULL,
  sealed TEXT NOT NULL, updated_ms INTEGER NOT NULL, PRIMARY KEY (app_id, host)
) STRICT, WITHOUT ROWID;`

const key = { appId: is.text, host: is.text }

const rules: Rules<RegistryCommand> = {
  'registry.set': {
    since: 2,
    shape: {
      login: is.object({ ...key, username: is.text, sealed: is.text, updatedMs: is.count }),
    },
    apply: (tx, { login }) => setRegistry(tx, login),
  },
  'registry.delete': {
    since: 2,
    shape: key,
    apply: (tx, { appId, host }) => deleteRegistry(tx, appId, host),
  },
}

const queries = (rows: Rows) => ({
  registries: (appId: string) =>
    rows.all('SELECT * FROM registries WHERE app_id = ? ORDER BY host', appId).map(registryFrom),
})

export const registries = { tables, rules, queries }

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

function registryFrom(row: Row): RegistryLogin {
  return {
    appId: text(row, 'app_id'),
    host: text(row, 'host'),
    username: text(row, 'username'),
    sealed: text(row, 'sealed'),
    updatedMs: number(row, 'updated_ms'),
  }
}
