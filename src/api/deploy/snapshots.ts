/** Takes snapshots of all volumes of an app before the first job or release command of a deploy. */

import { FndError } from '../../base/errors.ts'
import { joinOrRun } from '../../base/serial.ts'
import { systemClock } from '../../base/time/clock.ts'
import { runsOnce } from '../../model/images/service.ts'
import { appOfVolume } from '../../model/volumes/volume.ts'
import { type Notice, notice } from '../../model/warnings/notices.ts'
import type { LazyVolumes } from '../../volumes/lazy-volumes.ts'
import type { WithAdminRequest } from '../admin.ts'
import type { CommitDeps } from '../projects/commit.ts'
import type { Plan } from '../projects/plan.ts'
import { findOwnDeploy, noteDeploy } from '../releases/marks.ts'
import { changesDatabaseImage } from '../releases/version-switch.ts'

type Deps = WithAdminRequest<Pick<CommitDeps, 'state' | 'clock' | 'ids' | 'readBarrier'>>
type Volumes = Pick<LazyVolumes, 'operations'>
type Report = (notice: Notice) => void

/** Call it with the deploy lock. A failure is only reported, because the deploy may cure it. */
export type SnapshotBeforeJobs = (deps: Deps, app: string, report: Report) => Promise<void>

/** The time that each node gets for its volumes. */
const waitMs = 120_000
const quietMs = 5000

export function makeSnapshotBeforeJobs(volumes: Volumes): SnapshotBeforeJobs {
  // The lock admits one deploy of an app, so requests that meet here belong to the same deploy.
  const running = new Map<string, Promise<void>>()
  return (deps, app, report) =>
    joinOrRun(running, app, async () => {
      try {
        await takeOnce(volumes, deps, app, report)
      } catch (error) {
        if (!(error instanceof FndError)) throw error
        report(failureNotice(`a record of the snapshots of ${app}`, error.message))
      }
    })
}

/**
 * A newer image may convert a database's files, which the image of a rollback could not read. If a
 * job or a release command may follow this step, the deploy's snapshots must therefore precede it.
 */
export function needsEarlySnapshots({ state }: Pick<Deps, 'state'>, { input, fns }: Plan): boolean {
  const mayRunJobs = input.is_whole === false || fns.some(runsOnce)
  if (!mayRunJobs) return false
  return fns.some(fn => {
    const stored = state.fn(fn.id)
    return stored !== undefined && !runsOnce(fn) && changesDatabaseImage(stored, fn)
  })
}

async function takeOnce(volumes: Volumes, deps: Deps, app: string, report: Report): Promise<void> {
  const { state, readBarrier } = deps
  const areTaken = async (): Promise<boolean> => {
    await readBarrier.linearize()
    return findOwnDeploy(deps, app)?.snapshots !== undefined
  }
  if (await areTaken()) return
  const own = state.volumes().filter(({ name }) => appOfVolume(name) === app)
  if (own.length === 0) return
  const waiting = notice('snapshots-pending', `waiting for snapshots of the volumes of ${app}`)
  using _ = { [Symbol.dispose]: systemClock.after(quietMs, () => report(waiting)) }
  const names = own.map(({ name }) => name)
  const outcomes = await (await volumes.operations()).snapshotTogether(names, 'deploy', waitMs)
  // A job that went through another node was first, and may have changed the data by now.
  if (await areTaken()) return
  const snapshots = own.flatMap(({ id, name }) => {
    const number = outcomes.find(one => one.name === name)?.snapshot?.number
    return number === undefined ? [] : { volumeId: id, volume: name, number }
  })
  const list = snapshots.map(({ volume, number }) => `snapshot ${number} of ${volume}`).join(', ')
  if (list !== '') report(notice('snapshots-taken', `saved the data first: ${list}`))
  for (const { name, failure } of outcomes)
    if (failure !== undefined) report(failureNotice(`a snapshot of ${name}`, failure.message))
  await noteDeploy(deps, app, { snapshots })
}

function failureNotice(missing: string, reason: string): Notice {
  return notice('snapshot-failed', `warning: the deploy goes on without ${missing}: ${reason}`)
}
