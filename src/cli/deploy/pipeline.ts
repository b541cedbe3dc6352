/** The steps of every deploy. `single.ts` and `../project/deploy.ts` describe what is deployed. */
import type { Session } from '../session.ts'
import { afterReleaseCommands } from './commit/release-command.ts'
import { checkStillDeployed } from './commit/superseded.ts'
import { warnOfResult } from './report/warnings.ts'
import type { Committed, DeployOptions, DeployResult, Target } from './types.ts'
import { buildAndUpload } from './upload/code.ts'

/** No app is changed before the code of all is on the server. */
export async function deploy(
  session: Session,
  targets: readonly Target[],
  options: DeployOptions,
): Promise<DeployResult> {
  const uploaded = await inTurn(targets, async target => ({
    target,
    fns: await inTurn(target.fns, fn => buildAndUpload(session, fn, options)),
  }))
  const results = await inTurn(uploaded, async ({ target, fns }) => {
    const requests = await target.plan(fns)
    const parts = await inTurn(requests, async request => {
      const committed = await afterReleaseCommands(session, request, async () => {
        await request.tryStart?.()
        const rolledOut = await request.commit()
        await checkStillDeployed(session.client, rolledOut)
        return rolledOut
      })
      await session.checkServices()
      return request === requests.at(-1) ? committed : noteEarlyPart(session, committed)
    })
    const result = { ...join(parts), fns }
    await warnOfResult(session, target, result, targets, options)
    await target.report?.(result)
    return result
  })
  return { ...join(results), fns: results.flatMap(one => one.fns) }
}

/** The last request reports these functions again, and what `--prune` would do to them. */
function noteEarlyPart({ terminal }: Session, part: Committed): Committed {
  for (const { app, fn } of part.functions)
    terminal.note(`deployed ${app}/${fn} first; that stays if the rest fails`)
  return { ...part, changes: part.changes.filter(({ action }) => action !== 'keep'), functions: [] }
}

function join(parts: readonly Omit<Committed, 'response'>[]): Omit<Committed, 'response'> {
  return {
    changes: parts.flatMap(one => one.changes),
    functions: parts.flatMap(one => one.functions),
  }
}

async function inTurn<T, R>(items: readonly T[], step: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = []
  for (const item of items) results.push(await step(item))
  return results
}
