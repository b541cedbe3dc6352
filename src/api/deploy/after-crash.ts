/** Stores the former files as wanted again after this node has crashed during a deploy's job. */

import { FndError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import type { DeployLocks } from '../../processes/deploy-lock/locks.ts'
import type { WantedFilesControl } from './wanted-files.ts'

interface Deps {
  readonly state: ClusterParts['state']
  readonly deployLocks: Pick<DeployLocks, 'waitUntilAbandoned'>
  readonly wantedFiles: WantedFilesControl
  readonly log: Logger
}

/** Call it once the node has caught up. Such a deploy has left its lock behind. */
export async function takeBackAfterCrash(deps: Deps, signal: AbortSignal): Promise<void> {
  const { state, deployLocks, wantedFiles, log } = deps
  const takeBack = async (app: string): Promise<void> => {
    const lock = state.deployLock(app)
    if (lock === undefined || wantedFiles.findUnfinished(lock) === undefined) return
    if (!(await deployLocks.waitUntilAbandoned(lock, signal))) return
    const plan = wantedFiles.findUnfinished(lock)
    if (plan && (await wantedFiles.takeBack(plan, lock.id)))
      log.info({ app }, 'the mounted files of an interrupted deploy have been taken back')
  }
  await Promise.all(
    state.lockedApps().map(app =>
      takeBack(app).catch(error => {
        if (!(error instanceof FndError)) throw error
        const fields = { app, reason: error.message }
        log.warn(fields, 'an interrupted deploy has left its mounted files; run fnd rollback')
      }),
    ),
  )
}
