/** Puts the former mounted files back after this node has crashed during a deploy's job. */

import { FndError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import type { DeployLocks } from '../../processes/deploy-lock/locks.ts'
import type { RolloutService } from '../../rollout/service.ts'
import type { Author, WantedFilesControl } from './wanted-files.ts'

interface Deps {
  readonly state: ClusterParts['state']
  readonly deployLocks: Pick<DeployLocks, 'waitUntilAbandoned'>
  readonly wantedFiles: WantedFilesControl
  readonly rollouts: Pick<RolloutService, 'plan'>
  readonly log: Logger
}

/** Call it once the node has caught up. Such a deploy has left its lock behind. */
export async function putBackAfterCrash(deps: Deps, signal: AbortSignal): Promise<void> {
  const { state, deployLocks, wantedFiles, rollouts, log } = deps
  const author: Author = {
    addNotice: ({ message }) => log.info(message),
    async restart(fns, atMs) {
      for (const { id } of fns) {
        const { command } = rollouts.plan({ type: 'fn.restart', id, atMs, stopsFirst: false })
        const outcome = await state.propose(command)
        if (!outcome.ok) throw new FndError(outcome.code)
      }
    },
  }
  const putBack = async (app: string): Promise<void> => {
    const lock = state.deployLock(app)
    if (lock === undefined || wantedFiles.findUnfinished(lock) === undefined) return
    if (!(await deployLocks.waitUntilAbandoned(lock, signal))) return
    const plan = wantedFiles.findUnfinished(lock)
    if (plan && (await wantedFiles.putBack(author, plan, lock.id)))
      log.info({ app }, 'the mounted files of an interrupted deploy have been taken back')
  }
  await Promise.all(
    state.lockedApps().map(app =>
      putBack(app).catch(error => {
        if (!(error instanceof FndError)) throw error
        const fields = { app, reason: error.message }
        log.warn(fields, 'an interrupted deploy has left its mounted files; run fnd rollback')
      }),
    ),
  )
}
