/**
 * Validates the shape of a command before the leader appends it. Input from another node may be
 * anything, and a command that makes `apply` throw would crash every replica, at every start.
 * Conflicts with existing rows are detected by `apply`. Pure.
 */

import * as is from '../../base/shape.ts'
import { isDeployMark } from '../../model/deploys/mark.ts'
import type { Command } from './commands.ts'
import { isAudit } from './kinds/access/audit.ts'
import { isRolloutStart } from './kinds/versions/rollouts.ts'
import { ruleOf } from './kinds.ts'

export const batchMax = 5000

/** An unknown type passes: it may be from a later fnd, and the codec reports `upgrade-pending`. */
export function mayBeCommand(value: unknown): value is Command {
  if (!is.anyObject(value) || typeof value.type !== 'string') return false
  if (value.audit !== undefined && !isAudit(value.audit)) return false
  if (value.rollout !== undefined && !isRolloutStart(value.rollout)) return false
  if (value.lockId !== undefined && !is.text(value.lockId)) return false
  if (value.deploy !== undefined && !isDeployMark(value.deploy)) return false
  if (value.type !== 'batch') return ruleOf(value.type)?.accepts(value) ?? true
  const { commands } = value
  return Array.isArray(commands) && commands.length <= batchMax && commands.every(isObjectCommand)
}

function isObjectCommand(value: unknown): boolean {
  if (!is.anyObject(value) || !/^(?:app|fn|trigger|secrets|files)\./.test(String(value.type)))
    return false
  return ruleOf(String(value.type)) !== undefined && mayBeCommand(value)
}
