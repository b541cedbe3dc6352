/**
 * Applies one command to the rows, by the rule of its kind. Every node that applies the same log
 * holds the same rows and gives the same outcomes.
 */
import { assert } from '../../base/errors.ts'
import type { Applied, Change } from './applied.ts'
import type { Command, ObjectCommand } from './commands.ts'
import { done } from './kind.ts'
import { deployFn, isDeploy, mayReachRollout, updateRollout } from './kinds/versions.ts'
import { ruleOf } from './kinds.ts'
import type { Tx } from './rows.ts'

export function apply(tx: Tx, command: Command): Applied {
  if (command.type === 'batch') return applyBatch(tx, command.commands)
  if (command.type === 'fn.update') {
    if (isDeploy(tx, command)) return deployFn(tx, { ...command, percent: 100 })
    if (mayReachRollout(tx, command.id)) return updateRollout(tx, command)
  }
  const rule = ruleOf(command.type)
  assert(rule !== undefined, 'the log holds only known commands')
  return rule.apply(tx, command)
}

/** Later commands see what earlier ones wrote, so that a conflict may come after a write. */
function applyBatch(tx: Tx, commands: readonly ObjectCommand[]): Applied {
  const changes: Change[] = []
  tx.run('SAVEPOINT batch')
  for (const command of commands) {
    const applied = apply(tx, command)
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
