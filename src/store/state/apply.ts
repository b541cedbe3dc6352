/**
 * Applies one command to the rows, by the rule of its kind. Every node that applies the same log
 * holds the same rows and gives the same outcomes.
 */

import { assert } from '../../base/errors.ts'
import type { Applied, Change } from './applied.ts'
import { type Command, type ObjectCommand, stepsIn } from './commands.ts'
import { prepareWantedFiles } from './deploys/file-tracker.ts'
import { preparePublicVersions } from './deploys/public-versions.ts'
import { prepareDeployRecord } from './deploys/recorder.ts'
import { conflict, done } from './kind.ts'
import type { Audit, AuditWriter } from './kinds/access/audit.ts'
import { isTokenValid } from './kinds/access/tokens.ts'
import { isLockHeld } from './kinds/deploy-locks.ts'
import { withNextRun } from './kinds/finished-services.ts'
import { prepareFnRecords } from './kinds/fn-records.ts'
import { usesReplacedKey } from './kinds/secrets/sealed-commands.ts'
import { newestVersion, setAuthor } from './kinds/versions/authors.ts'
import { prepareRollouts, prepareScheduleUpdate } from './kinds/versions/rollouts.ts'
import { deployFn, isDeploy, mayReachRollout, updateRollout } from './kinds/versions/versions.ts'
import { type RowCommand, ruleOf } from './kinds.ts'
import { prepareReleases } from './releases/tracker.ts'
import type { Tx } from './rows.ts'

export function apply(tx: Tx, command: Command, writer: AuditWriter): Applied {
  const { audit, lockId } = command
  if (lockId !== undefined && !isLockHeld(tx, lockId)) return conflict('deploy-lock-lost')
  const changeRollouts = prepareRolloutChanges(tx, command)
  const recordDeploy = prepareDeployRecord(tx, command)
  const updateReleases = prepareReleases(tx, command)
  const updateWantedFiles = prepareWantedFiles(tx, command)
  const notePublicVersions = preparePublicVersions(tx, command)
  const applied =
    audit === undefined ? applyChange(tx, command) : applyAudited(tx, command, audit, writer)
  if (!applied.outcome.ok) return applied
  recordDeploy?.()
  const ofRollouts = changeRollouts?.() ?? []
  updateWantedFiles?.()
  notePublicVersions?.()
  const added = [...ofRollouts, ...(updateReleases?.(applied.changes) ?? [])]
  return added.length > 0 ? { ...applied, changes: [...applied.changes, ...added] } : applied
}

function prepareRolloutChanges(tx: Tx, command: Command): (() => Change[]) | undefined {
  if (command.rollout !== undefined) return prepareRollouts(tx, command.rollout)
  const maySetSchedule = command.type === 'fn.update' && command.patch.annotations !== undefined
  return maySetSchedule ? prepareScheduleUpdate(tx, command.id) : undefined
}

function applyAudited(tx: Tx, command: Command, audit: Audit, writer: AuditWriter): Applied {
  // The node that accepted the token may not have known of a revocation that precedes this entry.
  if (audit.tokenId !== undefined && !isTokenValid(tx, audit.tokenId, audit.atMs)) {
    return conflict('token-invalid')
  }
  const fnIds = stepsIn(command).flatMap(deployedFnIds)
  const versions = fnIds.map(id => ({ id, before: newestVersion(tx, id) }))
  const addFnRecords = prepareFnRecords(tx, command, audit)
  const applied = applyChange(tx, command)
  if (!applied.outcome.ok) return applied
  addFnRecords?.(writer)
  writer.add(audit)
  for (const { id, before } of versions) {
    const version = newestVersion(tx, id)
    if (version > before) setAuthor(tx, id, version, audit)
  }
  return applied
}

/** The functions of which the step may create a version. */
function deployedFnIds(command: Command): string[] {
  if (command.type === 'fn.create') return [command.fn.id]
  if (command.type === 'fn.update' && command.patch.image !== undefined) return [command.id]
  return command.type === 'fn.deploy' ? [command.id] : []
}

function applyChange(tx: Tx, command: Command): Applied {
  switch (command.type) {
    case 'batch':
      // The rollback of an app must not run a finished service again, which is often a seed.
      return applyBatch(tx, command.commands, command.deploy?.undoes ? applyRule : applyChange)
    case 'fn.update':
    case 'fn.deploy':
    case 'fn.traffic':
    case 'fn.restart':
      return withNextRun(tx, command.type, command.id, () => applyRule(tx, command))
    default:
      return applyRule(tx, command)
  }
}

function applyRule(tx: Tx, command: RowCommand): Applied {
  if (command.type === 'fn.update') {
    if (isDeploy(tx, command)) return deployFn(tx, { ...command, percent: 100 })
    if (mayReachRollout(tx, command.id)) return updateRollout(tx, command)
  }
  if (usesReplacedKey(tx, command)) return conflict('secrets-key-replaced')
  const rule = ruleOf(command.type)
  assert(rule !== undefined, 'the log holds only known commands')
  return rule.apply(tx, command)
}

/** Later commands see what earlier ones wrote, so that a conflict may come after a write. */
function applyBatch(
  tx: Tx,
  commands: readonly ObjectCommand[],
  applyStep: typeof applyRule,
): Applied {
  const changes: Change[] = []
  tx.run('SAVEPOINT batch')
  for (const command of commands) {
    const applied = applyStep(tx, command)
    if (!applied.outcome.ok) {
      tx.run('ROLLBACK TO batch')
      tx.run('RELEASE batch')
      return { outcome: applied.outcome, changes: [] }
    }
    for (const change of applied.changes) changes.push(change)
  }
  tx.run('RELEASE batch')
  return done(changes)
}
