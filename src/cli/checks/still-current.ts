/** Checks that the version for whose rollout a command has waited is still the current one. */
import { CliError } from '../../base/cli-error.ts'
import { shellWord } from '../../base/shell-word.ts'
import type { FollowingClient } from './follower.ts'

/** Throws `CliError` if another deploy or a rollback has replaced `version`. */
export async function checkStillCurrent(
  client: FollowingClient,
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
