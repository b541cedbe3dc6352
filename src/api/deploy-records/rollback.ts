/** Undoes the last deploy of an app in one log entry. The nodes keep the order of the starts. */

import { FndError } from '../../base/errors.ts'
import type { DeployAttempt } from '../../model/deploys/attempts.ts'
import {
  type DeployRecord,
  isInEffect,
  lastEffectiveOf,
  skippedWithJobs,
} from '../../model/deploys/record.ts'
import type { App } from '../../model/objects.ts'
import { batchMax } from '../../store/state/command-shape.ts'
import type { RollbackInput } from '../../wire/deploys.ts'
import type { AdminDeps, WithAdminRequest } from '../admin.ts'
import type { WantedFilesDeps } from '../deploy/wanted-files.ts'
import type { SecretsDeps } from '../projects/secrets.ts'
import { readRollbackTargets, readWithFailedTries } from './history.ts'
import { markRequest } from './marks.ts'
import { impossible, RollbackPlan } from './rollback-plan.ts'

type Deps = WithAdminRequest<AdminDeps & SecretsDeps & WantedFilesDeps>

export interface Rollback {
  /** Its number is 0 for an attempt that leaves nothing to undo. */
  readonly undone: DeployRecord
  /** The failed deploys before `undone` that are undone with it, newest first. */
  readonly tries: readonly DeployRecord[]
  readonly plan: RollbackPlan
  /** The deploys that another rollback would undo, newest first. */
  readonly next: readonly DeployRecord[]
}

/** Rejects with `FndError` if the rollback is refused, and has then changed nothing. */
export async function rollBackApp(deps: Deps, app: App, input: RollbackInput): Promise<Rollback> {
  const { state, adminRequest } = deps
  const records = state.deployRecords(app.id)
  const attempt = input.alone ? undefined : state.deployAttempt(app.id, '')
  const targets = chooseTargets(deps, app, input, attempt)
  const [undone = attempt && asRecord(attempt), ...tries] = targets
  if (undone === undefined) {
    throw impossible(
      `${app.name} has no recorded deploy to undo; ` +
        `roll back one service with: fnd rollback ${app.name}/NAME`,
    )
  }
  if (input.deploy !== undefined && input.deploy !== undone.number)
    throw impossible(
      `the next deploy of ${app.name} to undo is ${undone.number}, not ${input.deploy}`,
    )
  const plan = new RollbackPlan(deps, app, targets, input.alone === true)
  for (const { number } of targets.length > 0 ? skippedWithJobs(records, undone) : [])
    plan.warnings.push(
      `warning: this skips deploy ${number}, which ran a job but changed no service, ` +
        `and undoes deploy ${undone.number}`,
    )
  const commands = deps.wantedFiles.completeRollback(app, targets, plan)
  if (commands.length > batchMax)
    throw impossible(`a rollback can make at most ${batchMax} changes; deploy the earlier files`)
  const first = targets.at(-1)?.number ?? Infinity
  const earlier = records.filter(one => one.number < first && !one.undoneBy)
  const last = lastEffectiveOf(earlier)
  const result = { undone, tries, plan, next: last ? readWithFailedTries(state, app.id, last) : [] }
  if (input.dry_run) return result
  if (targets.length > 0) {
    const { files, profiles } = earlier.find(one => one.files !== undefined) ?? {}
    const undoesFrom = tries.at(-1)?.number
    markRequest(deps, app.name, { undoes: undone.number, undoesFrom, files, profiles })
    const outcome = await adminRequest.propose({ type: 'batch', commands })
    if (!outcome.ok) throw new FndError(outcome.code)
  }
  if (attempt !== undefined) {
    const settled = { appId: app.id, id: attempt.id, target: '' }
    const audit = targets.length === 0 ? adminRequest.audit() : undefined
    await adminRequest.proposeAttempt({ type: 'deploy-attempt.settle', ...settled }, audit)
  }
  if (commands.length > 0) await deps.wantedFiles.waitForRollback(adminRequest, app.id)
  return result
}

function chooseTargets(
  { state }: Deps,
  app: App,
  { alone, deploy }: RollbackInput,
  attempt: DeployAttempt | undefined,
): DeployRecord[] {
  if (alone) return state.deployRecords(app.id).filter(isInEffect).slice(0, 1)
  const usual = readRollbackTargets(state, app.id, attempt)
  // An attempt does not hold back a client that names the deploy to undo.
  const isOther = deploy !== undefined && deploy !== (usual[0]?.number ?? 0)
  return isOther ? readRollbackTargets(state, app.id, undefined) : usual
}

function asRecord(attempt: DeployAttempt): DeployRecord {
  return { ...attempt, number: 0, versions: {}, changed: [], isAttempt: true }
}
