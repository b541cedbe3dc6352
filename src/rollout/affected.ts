/** Finds the functions whose instances a command replaces. */
import { instanceIdentityOf } from '../model/deploys/rollout.ts'
import { isFinished } from '../model/services/finished.ts'
import { stoppedSetting } from '../model/services/stopped.ts'
import type { Command } from '../store/state/commands.ts'
import type { FnChange } from '../store/state/transition.ts'

/** Also true if the command may have repaired a rollout, so that the rollout is tried again. */
export function replacesInstances({ before, after, steps }: FnChange): boolean {
  if (before === undefined || after === undefined || isFinished(before.fn) || isFinished(after.fn))
    return false
  if (steps.some(alwaysReplaces) || (before.rollout && steps.some(mayRepair))) return true
  return instanceIdentityOf(before) !== instanceIdentityOf({ app: after.app, fn: after.wanted })
}

/** Whether instances start from another definition afterwards. A restart keeps it. */
export function changesDefinition({ before, after, steps }: FnChange): boolean {
  if (before === undefined || after === undefined) return true
  if (steps.some(step => step.type !== 'fn.restart' && alwaysReplaces(step))) return true
  return instanceIdentityOf(before) !== instanceIdentityOf({ app: after.app, fn: after.wanted })
}

function alwaysReplaces(step: Command): boolean {
  if (step.type === 'fn.restart') return !step.stopsFirst
  return /^(?:fn\.traffic|secrets\.|redis\.)/.test(step.type)
}

function mayRepair(step: Command): boolean {
  if (step.type !== 'app.update' && step.type !== 'fn.update') return step.type === 'fn.deploy'
  return step.patch.config !== undefined || 'image' in step.patch
}

/** Settings that start or stop processes without replacing any. */
const countSettings = [stoppedSetting, 'fnd.io/processes', 'fnd.io/always-on', 'fnd.io/instances']

/** Whether the function's state is the command's result, even if it replaces no instance. */
export function awaitsState({ before, steps }: FnChange): boolean {
  // A finished service gets no rollout, so only its state shows whether it has run again.
  if (isFinished(before?.fn)) return true
  return steps.some(step => {
    if (step.type !== 'app.update' && step.type !== 'fn.update')
      return ['fn.create', 'fn.deploy', 'fn.restart'].includes(step.type)
    const { config, annotations = {} } = step.patch
    return config !== undefined || countSettings.some(key => key in annotations)
  })
}
