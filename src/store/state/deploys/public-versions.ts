/**
 * Notes which replaced versions were public. A static site keeps serving their assets for a while,
 * and must not do so for a version that only callers with a credential have seen.
 */

import type { App, Fn } from '../../../model/objects.ts'
import { type Command, stepsIn } from '../commands.ts'
import { findApp } from '../kinds/apps.ts'
import { findFn } from '../kinds/fns.ts'
import { currentOf, versionsOf } from '../kinds/versions/versions.ts'
import { clusterVersionOf, type Tx } from '../rows.ts'

const since = 13

/**
 * Call it before the command, which may also open the function, and the result after the command
 * has succeeded.
 */
export function preparePublicVersions(tx: Tx, command: Command): (() => void) | undefined {
  const ids = stepsIn(command).flatMap(mayReplaceVersionOf)
  if (ids.length === 0 || clusterVersionOf(tx) < since) return undefined
  const served = ids.flatMap(id => {
    const fn = findFn(tx, id)
    const app = fn && findApp(tx, fn.appId)
    if (!fn?.image.startsWith('bundle:') || app === undefined) return []
    if (needsCredential(app, fn)) return []
    if (tx.get('SELECT 1 FROM triggers WHERE fn_id = ?', id) === undefined) return []
    return [{ id, number: currentOf(versionsOf(tx, fn)).number }]
  })
  return () => {
    for (const { id, number } of served) markAsPublic(tx, id, number)
  }
}

/** A version that is still the current one has no content. */
function markAsPublic(tx: Tx, id: string, number: number): void {
  const where = 'WHERE fn_id = ? AND number = ?'
  const stored = tx.get(`SELECT content FROM versions ${where}`, id, number)?.content
  if (typeof stored !== 'string') return
  const content = JSON.stringify({ ...JSON.parse(stored), wasPublic: true })
  tx.run(`UPDATE versions SET content = ? ${where}`, content, id, number)
}

/** This decides what applying a command does: changing it needs a new command version. */
function needsCredential(app: App, { annotations }: Fn): boolean {
  const hasKey = 'fnd.io/invoke-key' in app.annotations || 'fnd.io/jwt-key' in annotations
  return hasKey || annotations['fnd.io/private'] === 'true'
}

function mayReplaceVersionOf(step: Command): string[] {
  if (step.type === 'fn.update') return step.patch.image === undefined ? [] : [step.id]
  return step.type === 'fn.deploy' || step.type === 'fn.traffic' ? [step.id] : []
}
