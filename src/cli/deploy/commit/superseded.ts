/** Checks that the version for whose rollout a command has waited is still the current one. */
import { CliError } from '../../../base/cli-error.ts'
import { shellWord } from '../../../base/shell-word.ts'
import type { FndClient } from '../../client.ts'
import type { Committed } from '../types.ts'

/** Throws `CliError` if another deploy or a rollback has replaced `version`. */
export async function checkStillCurrent(
  client: FndClient,
  { path, fnId }: { readonly path: string; readonly fnId: string },
  version: number,
): Promise<void> {
  const { items } = await client.request('GET /fnd/v1/fns/:fn_id/versions', { fn_id: fnId })
  const current = items.find(one => one.current)?.version ?? version
  if (current === version) return
  const successor = current < version ? `a rollback to v${current}` : `v${current}`
  throw new CliError('failed', `v${version} of ${path} was superseded by ${successor}`, {
    hint: `fnd audit shows who did that; to use v${version} after all: fnd traffic ${shellWord(path)} v${version}=100%`,
  })
}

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
