/** Undoes the last deploy of an app in one log entry. The nodes keep the order of the starts. */

import { FndError } from '../../base/errors.ts'
import {
  type DeployRecord,
  deployRecordsSince,
  lastEffectiveOf,
  rollbackTargetOf,
  skippedWithJobs,
} from '../../model/deploys/record.ts'
import type { App } from '../../model/objects.ts'
import { batchMax } from '../../store/state/command-shape.ts'
import type { RollbackInput } from '../../wire/deploys.ts'
import type { AdminDeps, WithAdminRequest } from '../admin.ts'
import type { SecretsDeps } from '../projects/secrets.ts'
import { markRequest } from './marks.ts'
import { impossible, RollbackPlan } from './rollback-plan.ts'

type Deps = WithAdminRequest<AdminDeps & SecretsDeps>

export interface Rollback {
  readonly undone: DeployRecord
  readonly plan: RollbackPlan
  /** The deploy that another rollback would undo. */
  readonly next: DeployRecord | undefined
}

/** Rejects with `FndError` if the rollback is refused, and has then changed nothing. */
export async function rollBackApp(deps: Deps, app: App, input: RollbackInput): Promise<Rollback> {
  const { state, adminRequest } = deps
  const records = state.deployRecords(app.id)
  const undone = rollbackTargetOf(records)
  if (undone === undefined) {
    const isUpgrading = state.clusterVersion() < deployRecordsSince
    const reason = isUpgrading ? ', because a node still runs an older fnd' : ''
    throw impossible(
      `${app.name} has no recorded deploy to undo${reason}; ` +
        `roll back one service with: fnd rollback ${app.name}/NAME`,
    )
  }
  if (input.deploy !== undefined && input.deploy !== undone.number)
    throw impossible(
      `the next deploy of ${app.name} to undo is ${undone.number}, not ${input.deploy}`,
    )
  const plan = new RollbackPlan(deps, app, undone.number)
  for (const { number } of skippedWithJobs(records, undone))
    plan.warnings.push(
      `warning: this skips deploy ${number}, which ran a job but changed no service, ` +
        `and undoes deploy ${undone.number}`,
    )
  const { commands } = plan
  if (commands.length > batchMax)
    throw impossible(`a rollback can make at most ${batchMax} changes; deploy the earlier files`)
  const earlier = records.filter(one => one.number < undone.number && !one.undoneBy)
  const result = { undone, plan, next: lastEffectiveOf(earlier) }
  if (input.dry_run) return result
  const { files, profiles } = earlier.find(one => one.files !== undefined) ?? {}
  markRequest(deps, app.name, { undoes: undone.number, files, profiles })
  const outcome = await adminRequest.propose({ type: 'batch', commands })
  if (!outcome.ok) throw new FndError(outcome.code)
  return result
}
