/**
 * Gives each function that a change of an app or a route touches an audit record of its own. They
 * are derived while the entry is applied, because only then is it known which functions an app has.
 */
import { type Command, stepsIn } from '../commands.ts'
import { type Tx, text } from '../rows.ts'
import type { Audit, AuditWriter } from './access/audit.ts'
import { newestVersion } from './versions/authors.ts'

/** Call it before the change. The function that it returns adds the records after the change. */
export function prepareFnRecords(
  tx: Tx,
  command: Command,
  audit: Audit,
): ((writer: AuditWriter) => void) | undefined {
  // The record of such an action names its one function itself.
  if (/^(?:fn|trigger)\./.test(audit.action)) return undefined
  const ids = stepsIn(command).flatMap(step => touchedFnIds(tx, step))
  if (ids.length === 0) return undefined
  const before = Array.from(new Set(ids), id => ({ id, old: describeFn(tx, id) }))
  return writer => {
    for (const { id, old } of before) {
      const now = describeFn(tx, id)
      const fn = now ?? old
      if (fn === undefined) continue
      const [action, what] =
        now === undefined
          ? ['fn.delete', 'deleted']
          : now.version > (old?.version ?? 0)
            ? ['fn.deploy', `v${now.version} deployed`]
            : ['fn.update', 'changed']
      const summary = `${what} by ${audit.action}`
      writer.add({ ...audit, action, app: fn.app, object: fn.name, summary })
    }
  }
}

function describeFn(tx: Tx, id: string) {
  const sql = `SELECT fns.name, apps.name AS app FROM fns JOIN apps ON apps.id = app_id
    WHERE fns.id = ?`
  const row = tx.get(sql, id)
  return row && { app: text(row, 'app'), name: text(row, 'name'), version: newestVersion(tx, id) }
}

function touchedFnIds(tx: Tx, command: Command): string[] {
  const select = (sql: string, id: string) => tx.all(sql, id).map(row => text(row, 'id'))
  switch (command.type) {
    case 'app.delete':
      return select('SELECT id FROM fns WHERE app_id = ? ORDER BY id', command.id)
    case 'fn.create':
      return [command.fn.id]
    case 'fn.update':
    case 'fn.deploy':
    case 'fn.traffic':
    case 'fn.delete':
      return [command.id]
    case 'trigger.create':
      return [command.trigger.fnId]
    case 'trigger.update':
    case 'trigger.delete':
      return select('SELECT fn_id AS id FROM triggers WHERE id = ?', command.id)
    default:
      return []
  }
}
