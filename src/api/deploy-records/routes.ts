/** Lists the deploys of an app, and undoes the last one. */

import type { ReadBarrier } from '../../cluster/read-consistency.ts'
import type { DeployRecord } from '../../model/deploys/record.ts'
import type { WireDeployRecord } from '../../wire/versions.ts'
import { requireApp, withAdminRequest } from '../admin.ts'
import { type LockDeps, waitForOtherDeploy } from '../deploy/locks.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import type { SecretsDeps } from '../projects/secrets.ts'
import { rollBackApp } from './rollback.ts'

export function deployRecordsApi(
  shared: LockDeps & SecretsDeps & { readonly readBarrier: ReadBarrier },
): RouteHandlers {
  const { state } = shared
  return {
    'GET /fnd/v1/apps/:app_id/deploys': ({ params }) => {
      const records = state.deployRecords(requireApp(state, params.app_id).id)
      return jsonResponse({ items: records.map(recordToWire) })
    },
    'POST /fnd/v1/apps/:app_id/rollback': async ({ params, body, request }) => {
      const deps = withAdminRequest(shared, request)
      if (!body.dry_run)
        await waitForOtherDeploy(deps, request, requireApp(state, params.app_id).name)
      await deps.readBarrier.linearize()
      const { undone, plan, next } = await rollBackApp(deps, requireApp(state, params.app_id), body)
      const { changes, warnings } = plan
      return jsonResponse({
        deploy: recordToWire(undone),
        changes,
        warnings,
        next: next?.number ?? null,
      })
    },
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
