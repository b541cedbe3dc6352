/** Checks that no other change has replaced what a deploy has waited for. */
import { checkStillCurrent } from '../../checks/still-current.ts'
import type { FndClient } from '../../client.ts'
import type { Committed } from '../types.ts'

/** `checkStillCurrent` for the functions in the response to a deploy. */
export async function checkStillDeployed(
  client: FndClient,
  { rollouts, functions }: Committed,
): Promise<void> {
  // Without a rollout the command has not waited, and the response is up to date.
  if (rollouts === undefined) return
  for (const { app, fn, app_id: appId, fn_id: fnId, version, staged } of functions) {
    const hasWaited = rollouts.path.includes(fnId) || rollouts.path.includes(appId)
    if (!hasWaited || version === undefined || staged !== undefined) continue
    await checkStillCurrent(client, { path: `${app}/${fn}`, fnId }, version)
  }
}
