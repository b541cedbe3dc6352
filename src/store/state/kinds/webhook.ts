/** The cluster's one webhook. What it was told is replicated, so that no leader repeats it. */

import * as is from '../../../base/shape.ts'
import { isDelivery, type Webhook, withDelivery } from '../../../model/warnings/webhook.ts'
import type { DamagePolicies } from '../damage-policy.ts'
import { done, rule } from '../kind.ts'
import { number, type Rows, text } from '../rows.ts'

const since = 8
export const webhookRowId = 'cluster'

const tables = `
CREATE TABLE IF NOT EXISTS webhook (
  id TEXT PRIMARY KEY, sealed TEXT NOT NULL, set_ms INTEGER NOT NULL,
  delivered_ms INTEGER NOT NULL, reported TEXT NOT NULL
) STRICT, WITHOUT ROWID;`

const changed = done([{ kind: 'table', id: 'webhook' }])

const rules = {
  'webhook.set': rule(since, { sealed: is.text, setMs: is.integer }, (tx, { sealed, setMs }) => {
    // A new receiver has been told nothing yet.
    if (findWebhook(tx)?.setMs === setMs) tx.run('UPDATE webhook SET sealed = ?', sealed)
    else tx.run("REPLACE INTO webhook VALUES (?, ?, ?, 0, '[]')", webhookRowId, sealed, setMs)
    return changed
  }),
  'webhook.delete': rule(since, {}, tx => {
    tx.run('DELETE FROM webhook')
    return changed
  }),
  'webhook.delivered': rule(since, { delivery: isDelivery }, (tx, { delivery }) => {
    const before = findWebhook(tx)
    if (before === undefined) return done()
    const { deliveredMs, reported } = withDelivery(before, delivery)
    tx.run(
      'UPDATE webhook SET delivered_ms = ?, reported = ?',
      deliveredMs,
      JSON.stringify(reported),
    )
    return changed
  }),
}

const queries = (rows: Rows) => ({
  webhook: () => findWebhook(rows),
  hasWebhook: () => rows.get('SELECT 1 FROM webhook') !== undefined,
})

const damage: DamagePolicies<typeof tables> = { webhook: { row: 'absent' } }

export const webhook = { tables, damage, rules, queries }

function findWebhook(rows: Rows): Webhook | undefined {
  const row = rows.get('SELECT * FROM webhook')
  if (row === undefined) return undefined
  return {
    sealed: text(row, 'sealed'),
    setMs: number(row, 'set_ms'),
    deliveredMs: number(row, 'delivered_ms'),
    reported: JSON.parse(text(row, 'reported')),
  }
}
