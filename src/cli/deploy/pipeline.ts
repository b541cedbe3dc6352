/** The steps of every deploy. `single.ts` and `../project/deploy.ts` describe what is deployed. */
import { followRollouts } from '../rollouts.ts'
import { checkServices } from '../service-states.ts'
import type { Session } from '../session.ts'
import { commit } from './commit/commit.ts'
import { afterReleaseCommands } from './commit/release-command.ts'
import { checkStillDeployed } from './commit/superseded.ts'
import { planRequests } from './plan/requests.ts'
import { warnOfResult } from './report/warnings.ts'
import type { DeployOptions, DeployResult, Stored, Target, UploadedFn } from './types.ts'
import { buildAndUpload } from './upload/code.ts'

/** No app is changed before the code of all is on the server. */
export async function deploy(
  session: Session,
  targets: readonly Target[],
  options: DeployOptions,
): Promise<DeployResult> {
  const uploaded = new Map<Target, UploadedFn[]>(targets.map(target => [target, []]))
  for (const [target, fns] of uploaded)
    for (const fn of target.fns) fns.push(await buildAndUpload(session, fn, options))
  const results: DeployResult[] = []
  for (const [target, fns] of uploaded) {
    const requests = await planRequests(session, target, fns, options)
    const parts: Stored[] = []
    for (const request of requests) {
      const part = await afterReleaseCommands(session, request, async () => {
        const committed = await commit(session, request)
        await followRollouts(session, committed.rollouts, committed.warnedFnIds)
        await checkStillDeployed(session.client, committed)
        return committed
      })
      await checkServices(session, part.changed, options.expectation ?? 'stored')
      parts.push(request === requests.at(-1) ? part : noteEarlyPart(session, part))
    }
    const result = { ...join(parts), fns }
    await warnOfResult(session, target, result, targets, options)
    await target.report?.(result)
    results.push(result)
  }
  return { ...join(results), fns: results.flatMap(one => one.fns) }
}

/** The last request reports these functions again, and what `--prune` would do to them. */
function noteEarlyPart({ terminal }: Session, part: Stored): Stored {
  for (const { app, fn } of part.functions)
    terminal.note(`deployed ${app}/${fn} first; that stays if the rest fails`)
  return { changes: part.changes.filter(({ action }) => action !== 'keep'), functions: [] }
}

function join(parts: readonly Stored[]): Stored {
  return {
    changes: parts.flatMap(one => one.changes),
    functions: parts.flatMap(one => one.functions),
  }
}
