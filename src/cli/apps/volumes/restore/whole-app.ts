/** `fnd volumes restore` for an app. Its services stay stopped until all volumes are back. */

import { CliError } from '../../../../base/cli-error.ts'
import { shellWord } from '../../../../base/shell-word.ts'
import { stoppedSetting } from '../../../../model/services/stopped.ts'
import { appOfVolume } from '../../../../model/volumes/volume.ts'
import type { WireApp, WireFn } from '../../../../wire/objects.ts'
import type { WireDeployRecord } from '../../../../wire/versions.ts'
import { prepareAppCheck } from '../../../checks/app-check.ts'
import type { FndClient } from '../../../client.ts'
import { confirmLoss } from '../../../consent/confirm.ts'
import { withDeployLock } from '../../../deploy/lock.ts'
import { listFns, requireApp } from '../../../objects.ts'
import { startInOrder, stopInOrder } from '../../../ordered-switch.ts'
import { showStartsDuring } from '../../../outcome/waiting-starts.ts'
import type { Session } from '../../../session.ts'
import { listVolumes, routeNamesOf } from '../find.ts'
import { finishFailedRollback } from './failed-rollback.ts'
import { goingBackText, noteLaterNames, restoreSnapshot, warnOfGroup } from './one-volume.ts'
import {
  findEarlierUndoPoint,
  type History,
  planBeforeDeploy,
  planNumbered,
  type RestorePlan,
  restoreCommand,
  type Target,
} from './plan.ts'

/** The number of a deploy, or the number of a snapshot for each volume. */
type RestorePoint = number | ReadonlyMap<string, number>

export async function restoreAppVolumes(
  session: Session,
  name: string,
  point: RestorePoint,
  yes: boolean,
): Promise<void> {
  const { client, terminal } = session
  const app = await requireApp(client, name)
  const { targets, warnings } = await makePlan(client, app, point)
  for (const warning of warnings) terminal.note(`warning: ${warning}`)
  for (const { volume } of targets) noteLaterNames(session, volume)
  for (const { volume } of targets) warnOfGroup(session, volume)
  if (!yes) {
    for (const one of targets) terminal.note(goingBackText(one.volume.function, one.snapshot))
    terminal.note(`All of ${app.name} stops meanwhile. New snapshots save the present files first.`)
    await confirmLoss(terminal, 'a restore', name)
  }
  await withDeployLock(session, app.name, () => restoreWhileStopped(session, app, point))
}

async function makePlan(
  client: FndClient,
  app: WireApp,
  point: RestorePoint,
): Promise<RestorePlan> {
  const histories = await readHistories(client, app.name)
  const plan =
    typeof point === 'number'
      ? planBeforeDeploy(app.name, histories, await requireRecord(client, app, point))
      : planNumbered(app.name, histories, point)
  for (const { function: name, state, problem } of plan.targets.map(one => one.volume)) {
    if (state !== 'unavailable' && state !== 'moving') continue
    const message = `nothing was restored: ${name} is ${state}${problem ? ` (${problem})` : ''}`
    throw new CliError('failed', message, { hint: 'see: fnd status' })
  }
  return plan
}

async function readHistories(client: FndClient, app: string): Promise<History[]> {
  const volumes = (await listVolumes(client)).filter(one => appOfVolume(one.function) === app)
  if (volumes.length === 0) throw new CliError('not-found', `${app} has no volumes`)
  const read = volumes.map(async volume => {
    const names = routeNamesOf(volume.function)
    const { items } = await client.request('GET /fnd/v1/volumes/:app/:fn/snapshots', names)
    return { volume, snapshots: items }
  })
  return Promise.all(read)
}

async function readSinceStop(
  client: FndClient,
  app: string,
  fns: readonly WireFn[],
): Promise<History[]> {
  const stoppedMs = Math.max(...fns.map(fn => Number(fn.annotations?.[stoppedSetting])))
  return (await readHistories(client, app)).map(({ volume, snapshots }) => ({
    volume,
    snapshots: snapshots.filter(one => Date.parse(one.created_at) >= stoppedMs),
  }))
}

async function requireRecord(
  client: FndClient,
  app: WireApp,
  number: number,
): Promise<WireDeployRecord> {
  const { items } = await client.request('GET /fnd/v1/apps/:app_id/deploys', { app_id: app.id })
  const found = items.find(one => one.number === number)
  if (found !== undefined) return found
  // Without the slash, the name would mean a service that has it too.
  const hint = `list the kept ones with: fnd versions ${shellWord(`${app.name}/`)}`
  throw new CliError('not-found', `${app.name} has no deploy ${number}`, { hint })
}

async function restoreWhileStopped(
  session: Session,
  app: WireApp,
  point: RestorePoint,
): Promise<void> {
  const { client, terminal } = session
  const all = await listFns(client, app.id)
  const fns = all.filter(({ annotations }) => annotations?.[stoppedSetting] === undefined)
  await session.discards.confirmAhead(
    client,
    fns.map(({ id }) => id),
  )
  const checkApp = await prepareAppCheck(session, app.id)
  const start = `fnd start ${shellWord(app.name)}`
  using _ = terminal.interrupts.explain(() => `services may be left stopped; run: ${start}`)
  let plan: RestorePlan
  try {
    await stopInOrder(session, fns)
    // A snapshot may have expired during the question, the wait for the lock, or the stop.
    plan = await makePlan(client, app, point)
  } catch (error) {
    await startInOrder(session, fns, 'resume')
    throw error
  }
  // A restore that failed halfway has left the whole app stopped.
  const earlier = fns.length === 0 ? await readSinceStop(client, app.name, all) : []
  const saved = await restoreEach(session, app.name, plan.targets, earlier)
  if (fns.length === 0) terminal.note(`note: ${app.name} stays stopped until you run: ${start}`)
  try {
    await finishFailedRollback(session, app, plan.targets)
    const starting = startInOrder(session, fns, 'resume').then(ids =>
      checkApp(ids, 'running', { waitsForMembers: true, warnsOfErrors: true }),
    )
    await showStartsDuring(session, app.name, starting)
  } finally {
    // The way back matters most if the app cannot start on the restored files.
    await printResult(session, app.name, plan.targets, saved)
  }
}

/** Returns the snapshots with the files from before. After a failure the app must not start. */
async function restoreEach(
  { client, terminal }: Session,
  app: string,
  targets: readonly Target[],
  earlier: readonly History[],
): Promise<Target[]> {
  const saved = targets.flatMap(({ volume, snapshot }): Target[] => {
    const history = earlier.find(one => one.volume.function === volume.function)
    const point = findEarlierUndoPoint(history?.snapshots ?? [], snapshot)
    return point ? [{ volume, snapshot: point }] : []
  })
  const advice = (): string => {
    const undo = saved.length > 0 ? `, or undo it with "${restoreCommand(app, saved)}"` : ''
    return (
      `${app} stays stopped, because its volumes may not fit together; ` +
      `repeat the command${undo}, and then run: fnd start ${shellWord(app)}`
    )
  }
  using _ = terminal.interrupts.explain(advice)
  for (const { volume, snapshot } of targets) {
    terminal.progress(`restoring ${volume.function}`)
    try {
      const previous = await restoreSnapshot(client, routeNamesOf(volume.function), snapshot.number)
      if (previous && !saved.some(one => one.volume === volume))
        saved.push({ volume, snapshot: previous })
    } catch (error) {
      throw error instanceof CliError ? error.with({ hint: advice() }) : error
    }
  }
  return saved
}

function printResult(
  session: Session,
  app: string,
  targets: readonly Target[],
  saved: readonly Target[],
): Promise<void> {
  const volumes = targets.map(({ volume, snapshot }) => ({
    function: volume.function,
    restored: snapshot.number,
    previous: saved.find(one => one.volume === volume)?.snapshot.number,
  }))
  const lines = volumes.map(one => `restored snapshot ${one.restored} of ${one.function}`)
  if (saved.length > 0) lines.push(`to undo this, run: ${restoreCommand(app, saved)}`)
  return session.print({ app, volumes }, () => lines.join('\n'))
}
