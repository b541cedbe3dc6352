/** Adds the changes of a marked command to its deploy's record, up to command version 12. */

import { type DeployMark, mergeDetails } from '../../../model/deploys/mark.ts'
import type { App, Trigger } from '../../../model/objects.ts'
import { releasesSince } from '../../../model/releases/release.ts'
import { finishedMarker } from '../../../model/services/finished.ts'
import { type Command, stepsIn } from '../commands.ts'
import { findApp } from '../kinds/apps.ts'
import { findFn } from '../kinds/fns.ts'
import { identityOfSealed } from '../kinds/secrets/sealed.ts'
import { type Secret, secretsOfFn } from '../kinds/secrets/secrets.ts'
import { findTrigger } from '../kinds/triggers.ts'
import { findRollout } from '../kinds/versions/rollouts.ts'
import { findUntriedVersion } from '../kinds/versions/untried-versions.ts'
import { currentOf, versionsOf } from '../kinds/versions/versions.ts'
import { clusterVersionOf, number, type Tx, text } from '../rows.ts'
import { dropEarlierAttempts } from './attempts.ts'
import {
  type DeployRecord,
  dropOldRecords,
  expireRecords,
  findOwnRecord,
  isInEffect,
  nextRecordNumber,
  putRecord,
  type RecordedFn,
  recordIdOf,
  recordsOf,
} from './records.ts'

/** The most unchanged functions that a record lists. */
const unchangedMax = 200
export const restoringSetting = 'fnd.io/restoring'

type Recorded = App | RecordedFn | Trigger

interface Reference {
  readonly kind: 'app' | 'fn' | 'trigger'
  readonly id: string
}

interface Changed extends Reference {
  readonly before: Recorded | undefined
  readonly after: Recorded | undefined
}

/** Call this before the change, and the function that it returns after the change has succeeded. */
export function prepareDeployRecord(tx: Tx, command: Command): (() => void) | undefined {
  const mark = command.deploy
  const restores =
    command.type === 'app.update' && command.patch.annotations?.[restoringSetting] === 'true'
  if (!(mark || restores) || clusterVersionOf(tx) >= releasesSince) return undefined
  if (restores) {
    return () => {
      expireRecords(tx, command.id)
      tx.run('DELETE FROM deploy_attempts WHERE app_id = ?', command.id)
    }
  }
  if (mark === undefined) return undefined
  const steps = stepsIn(command)
  const references = new Map(steps.flatMap(step => touchedBy(tx, step)).map(one => [one.id, one]))
  const touched = Array.from(references.values(), one => ({ ...one, before: read(tx, one) }))
  const secrets = steps.flatMap(step => (step.type === 'fn.delete' ? secretsOfFn(tx, step.id) : []))
  return () => {
    const app = tx.get('SELECT id FROM apps WHERE name = ?', mark.appName)
    if (app === undefined) return
    const appId = text(app, 'id')
    const changes = touched
      .map(one => ({ ...one, after: read(tx, one) }))
      .filter(({ before, after }) => comparable(before) !== comparable(after))
    const record = updatedRecord(tx, appId, mark, changes)
    if (record === undefined && command.type !== 'deploy.record') return
    const stored = record ?? newRecord(tx, appId, mark, [])
    putRecord(tx, appId, stored)
    if (mark.undoes === undefined) {
      putChanges(tx, recordIdOf(appId, stored.number), changes, secrets)
      dropEarlierAttempts(tx, appId, mark, stored.changed)
    } else markUndone(tx, appId, stored)
    dropOldRecords(tx, appId)
  }
}

function touchedBy(tx: Tx, step: Command): Reference[] {
  switch (step.type) {
    case 'app.create':
      return [{ kind: 'app', id: step.app.id }]
    case 'app.update':
      return [{ kind: 'app', id: step.id }]
    case 'fn.create':
      return [{ kind: 'fn', id: step.fn.id }]
    case 'fn.update':
    case 'fn.deploy':
    case 'fn.traffic':
      return [{ kind: 'fn', id: step.id }]
    case 'fn.delete': {
      const rows = tx.all('SELECT id FROM triggers WHERE fn_id = ? ORDER BY id', step.id)
      const triggers = rows.map((row): Reference => ({ kind: 'trigger', id: text(row, 'id') }))
      return [{ kind: 'fn', id: step.id }, ...triggers]
    }
    case 'trigger.create':
      return [{ kind: 'trigger', id: step.trigger.id }]
    case 'trigger.update':
    case 'trigger.delete':
      return [{ kind: 'trigger', id: step.id }]
    default:
      return []
  }
}

function read(tx: Tx, { kind, id }: Reference): Recorded | undefined {
  if (kind !== 'fn') return kind === 'app' ? findApp(tx, id) : findTrigger(tx, id)
  const fn = findFn(tx, id)
  if (fn === undefined) return undefined
  const versions = versionsOf(tx, fn)
  const current = currentOf(versions)
  const rollout = findRollout(tx, id)
  const serving = rollout?.previous.version ?? current.number
  const isUntried = findUntriedVersion(tx, id) === serving
  return {
    fn,
    version: current.number,
    servedVersion: (isUntried && versions.find(one => one.number === serving)?.previous) || serving,
    newestVersion: versions[0]?.number ?? 1,
    canaryPercent: 100 - current.percent,
    rollout,
  }
}

/** Another try of a rollout, or another run of a finished service, is nothing to undo. */
function comparable(object: Recorded | undefined): string {
  if (object === undefined || !('fn' in object)) return JSON.stringify({ ...object, updatedMs: 0 })
  const { fn, version, newestVersion, canaryPercent } = object
  const { [finishedMarker]: _, ...annotations } = fn.annotations
  const row = { ...fn, annotations, updatedMs: 0 }
  return JSON.stringify([row, version, newestVersion, canaryPercent])
}

/** Returns undefined if the deploy has no record yet, and this command has changed nothing. */
function updatedRecord(
  tx: Tx,
  appId: string,
  mark: DeployMark,
  changes: readonly Changed[],
): DeployRecord | undefined {
  const names = changes.flatMap(({ before, after }) => nameOf(tx, after ?? before) ?? [])
  const old = mark.undoes ? undefined : findOwnRecord(recordsOf(tx, appId), mark)
  if (old === undefined)
    return changes.length > 0 || mark.undoes ? newRecord(tx, appId, mark, names) : undefined
  return { ...old, ...mergeDetails(old, mark), ...listFns(tx, appId, [...old.changed, ...names]) }
}

function newRecord(tx: Tx, appId: string, mark: DeployMark, names: string[]): DeployRecord {
  const { appName: _name, ageMs: _age, ...fields } = mark
  return {
    ...fields,
    number: nextRecordNumber(tx, appId),
    ...listFns(tx, appId, names),
  }
}

function nameOf(tx: Tx, object: Recorded | undefined): string | undefined {
  if (object === undefined || 'fn' in object) return object?.fn.name
  return 'fnId' in object ? findFn(tx, object.fnId)?.name : ''
}

function listFns(
  tx: Tx,
  appId: string,
  names: string[],
): Pick<DeployRecord, 'versions' | 'changed'> {
  const changed = [...new Set(names)].sort()
  const sql = `SELECT name,
      coalesce((SELECT number FROM versions WHERE fn_id = id AND content IS NULL), 1) AS version
    FROM (SELECT id, name FROM fns WHERE app_id = ?
      ORDER BY name IN (SELECT value FROM json_each(?)) DESC, name LIMIT ?)
    ORDER BY name`
  const rows = tx.all(sql, appId, JSON.stringify(changed), changed.length + unchangedMax)
  const versions = Object.fromEntries(rows.map(row => [text(row, 'name'), number(row, 'version')]))
  return { versions, changed }
}

function putChanges(
  tx: Tx,
  recordId: string,
  changes: readonly Changed[],
  secrets: readonly Secret[],
): void {
  const select = 'SELECT * FROM deploy_changes WHERE record_id = ? AND kind = ? AND object_id = ?'
  for (const { kind, id, after, ...own } of changes) {
    const earlier = tx.get(select, recordId, kind, id)
    const { before }: Pick<Changed, 'before'> = earlier ? JSON.parse(text(earlier, 'change')) : own
    const image = before && !after && 'fn' in before ? before.fn.image : null
    const isNewFn = !before && after && 'fn' in after
    const change = JSON.stringify({
      before,
      after: isNewFn ? withSecretIds(tx, after) : after,
    })
    tx.run('REPLACE INTO deploy_changes VALUES (?, ?, ?, ?, ?)', recordId, kind, id, image, change)
  }
  const insert = 'REPLACE INTO deploy_secrets VALUES (?, ?, ?, ?, ?, ?)'
  for (const { appId, fnId, name, sealed, updatedMs } of secrets)
    tx.run(insert, recordId, appId, fnId, name, sealed, updatedMs)
}

function withSecretIds(tx: Tx, recorded: RecordedFn): RecordedFn {
  const secretIds = secretsOfFn(tx, recorded.fn.id).map(({ sealed }) => identityOfSealed(sealed))
  return { ...recorded, secretIds }
}

/** A deploy is undone only once, so what its rollback needed is deleted. */
function markUndone(tx: Tx, appId: string, rollback: DeployRecord): void {
  const { undoes = 0, undoesFrom = undoes } = rollback
  const isUndone = (one: DeployRecord): boolean =>
    one.number === undoes || (one.number >= undoesFrom && one.number < undoes && isInEffect(one))
  for (const undone of recordsOf(tx, appId).filter(isUndone)) {
    putRecord(tx, appId, { ...undone, undoneBy: rollback.number })
    for (const table of ['deploy_changes', 'deploy_secrets'])
      tx.run(`DELETE FROM ${table} WHERE record_id = ?`, recordIdOf(appId, undone.number))
  }
}
