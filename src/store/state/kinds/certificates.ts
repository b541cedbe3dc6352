/** Certificates obtained by ACME, their pending challenges, and the accounts that order them. */

import * as is from '../../../base/shape.ts'
import type { Applied } from '../applied.ts'
import { done, type Rules } from '../kind.ts'
import { number, type Row, type Rows, type Tx, text } from '../rows.ts'

export interface CertificateRow {
  readonly name: string
  /** PEM; `''` until the first order succeeds. */
  readonly chain: string
  /** The encrypted private key. */
  readonly sealedKey: string
  /** The response to the pending HTTP-01 challenge, `<token>.<thumbprint>`, or `''`. */
  readonly challenge: string
  /** The ACME directory of the last order. */
  readonly directory: string
  /** When to order next: the time of the renewal, or of the retry. */
  readonly dueMs: number
  /** Orders that failed in a row, and why the last one did. */
  readonly failures: number
  readonly error: string
}

export type CertificatePatch = Partial<Omit<CertificateRow, 'name'>>

type CertificateCommand =
  | { readonly type: 'certificate.set'; readonly name: string; readonly patch: CertificatePatch }
  | { readonly type: 'certificate.delete'; readonly name: string }
  | { readonly type: 'acme.account'; readonly directory: string; readonly sealedKey: string }

const tables = `
CREATE TABLE IF NOT EXISTS certificates (
  name TEXT PRIMARY KEY, chain TEXT NOT NULL, sealed_key TEXT NOT NULL, challenge TEXT NOT NULL,
  directory TEXT NOT NULL, due_ms INTEGER NOT NULL, failures INTEGER NOT NULL, error TEXT NOT NULL
) STRICT;
CREATE TABLE IF NOT EXISTS acme_accounts (
  directory TEXT PRIMARY KEY, sealed_key TEXT NOT NULL
) STRICT;`

const changed = done([{ kind: 'table', id: 'certificates' }])

const rules: Rules<CertificateCommand> = {
  'certificate.set': {
    since: 4,
    shape: {
      name: is.text,
      patch: is.partial({
        chain: is.text,
        sealedKey: is.text,
        challenge: is.text,
        directory: is.text,
        dueMs: is.count,
        failures: is.count,
        error: is.text,
      }),
    },
    apply: (tx, { name, patch }) => setCertificate(tx, name, patch),
  },
  'certificate.delete': {
    since: 4,
    shape: { name: is.text },
    apply: (tx, { name }) => {
      tx.run('DELETE FROM certificates WHERE name = ?', name)
      return changed
    },
  },
  'acme.account': {
    since: 4,
    shape: { directory: is.text, sealedKey: is.text },
    apply: (tx, { directory, sealedKey }) => {
      tx.run('INSERT OR REPLACE INTO acme_accounts VALUES (?, ?)', directory, sealedKey)
      return done()
    },
  },
}

const queries = (rows: Rows) => ({
  certificates: () => rows.all('SELECT * FROM certificates ORDER BY name').map(certificateFrom),
  sealedAcmeKey: (directory: string) => {
    const row = rows.get('SELECT * FROM acme_accounts WHERE directory = ?', directory)
    return row === undefined ? '' : text(row, 'sealed_key')
  },
})

export const certificates = { tables, rules, queries }

function setCertificate(tx: Tx, name: string, patch: CertificatePatch): Applied {
  const old = tx.get('SELECT * FROM certificates WHERE name = ?', name)
  const row = { ...(old === undefined ? {} : certificateFrom(old)), ...patch }
  const { chain = '', sealedKey = '', challenge = '', directory = '', error = '' } = row
  tx.run(
    'INSERT OR REPLACE INTO certificates VALUES (?, ?, ?, ?, ?, ?, ?, ?)',
    name,
    chain,
    sealedKey,
    challenge,
    directory,
    row.dueMs ?? 0,
    row.failures ?? 0,
    error.toWellFormed(),
  )
  return changed
}

function certificateFrom(row: Row): CertificateRow {
  return {
    name: text(row, 'name'),
    chain: text(row, 'chain'),
    sealedKey: text(row, 'sealed_key'),
    challenge: text(row, 'challenge'),
    directory: text(row, 'directory'),
    dueMs: number(row, 'due_ms'),
    failures: number(row, 'failures'),
    error: text(row, 'error'),
  }
}
