import type { WireApp } from '../../../../wire/objects.ts'
import { changeAndFollow } from '../../../changes.ts'
import type { Session } from '../../../session.ts'
import { isRolledBackFor, type Target } from './plan.ts'

/**
 * A rollback's rollout fails if the former code cannot start on the migrated data, and the newer
 * code then goes on serving. Call this while the app is stopped and has its restored data,
 * so that the former code starts next, and the newer one never sees that data.
 */
export async function finishFailedRollback(
  session: Session,
  app: WireApp,
  targets: readonly Target[],
): Promise<void> {
  const { client, terminal } = session
  const owner = { app_id: app.id }
  const records = (await client.request('GET /fnd/v1/apps/:app_id/deploys', owner)).items
  const { items } = await client.request('GET /fnd/v1/apps/:app_id/rollouts', owner)
  for (const { fn, fn_id, serving_version } of items.filter(one => one.state === 'failed')) {
    if (!isRolledBackFor(fn, records, targets, serving_version)) continue
    await changeAndFollow(session, 'POST /fnd/v1/fns/:fn_id/restart', {
      fn_id,
      body: { stop_first: true },
    })
    terminal.note(
      `${app.name}/${fn} now gets the version that the rollback could not start; ` +
        'if you undo this restore, deploy the newer code again',
    )
  }
}
