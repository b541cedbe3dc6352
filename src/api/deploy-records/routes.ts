/** Lists the deploys of an app, and undoes the last one. */

import { FndError } from '../../base/errors.ts'
import type { ReadBarrier } from '../../cluster/read-consistency.ts'
import type { DeployRecord } from '../../model/deploys/record.ts'
import type { WireDeployRecord } from '../../wire/versions.ts'
import { requireApp, withAdminRequest } from '../admin.ts'
import { deployIdOf } from '../deploy/deploy-id.ts'
import { type LockDeps, waitForOtherDeploy } from '../deploy/locks.ts'
import type { WantedFilesDeps } from '../deploy/wanted-files.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import type { SecretsDeps } from '../projects/secrets.ts'
import { deployAttemptsApi } from './attempts.ts'
import { rollBackApp } from './rollback.ts'
import { RollbackPlan } from './rollback-plan.ts'

export function deployRecordsApi(
  shared: LockDeps & SecretsDeps & WantedFilesDeps & { readonly readBarrier: ReadBarrier },
): RouteHandlers {
  const { state } = shared
  return {
    ...deployAttemptsApi(shared),
    'GET /fnd/v1/apps/:app_id/deploys': ({ params, request }) => {
      const records = state.deployRecords(requireApp(state, params.app_id).id)
      const id = deployIdOf(request)
      const items = records.map(one => ({
        ...recordToWire(one),
        ...(one.id === id && { is_own: true }),
      }))
      return jsonResponse({ items })
    },
    'POST /fnd/v1/apps/:app_id/rollback': async ({ params, body, request }) => {
      const deps = withAdminRequest(shared, request)
      if (!body.dry_run)
        await waitForOtherDeploy(deps, request, requireApp(state, params.app_id).name)
      await deps.readBarrier.linearize()
      const app = requireApp(state, params.app_id)
      const { undone, tries, plan, next } = await rollBackApp(deps, app, body)
      const { changes, warnings } = plan
      return jsonResponse({
        deploy: recordToWire(undone),
        failed_tries: tries.map(recordToWire),
        changes,
        warnings,
        next: next[0] && canUndo(deps, app, next) ? next[0].number : null,
      })
    },
  }
}

function canUndo(...deploy: ConstructorParameters<typeof RollbackPlan>): boolean {
  try {
    new RollbackPlan(...deploy)
    return true
  } catch (error) {
    if (!(error instanceof FndError)) throw error
    return false
  }
}

function recordToWire(record: DeployRecord): WireDeployRecord {
  const { number, author, changed, snapshots = [] } = record
  const versions = new Map(Object.entries(record.versions))
  const names = [...new Set([...versions.keys(), ...changed])].filter(Boolean).sort()
  return {
    number,
    created_at: timeText(record.atMs),
    author,
    commit: record.commit ?? null,
    files: [...(record.files ?? [])],
    profiles: [...(record.profiles ?? [])],
    functions: names.map(name => ({
      name,
      version: versions.get(name) ?? null,
      changed: changed.includes(name),
    })),
    app_changed: changed.includes(''),
    incomplete: record.isAttempt === true,
    snapshots: snapshots.map(({ volumeId, ...rest }) => ({ volume_id: volumeId, ...rest })),
    undoes: record.undoes ?? null,
    undone_by: record.undoneBy ?? null,
  }
}
