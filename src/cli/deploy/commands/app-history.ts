/** `fnd versions` and `fnd rollback` for a whole app. */

import { CliError } from '../../../base/cli-error.ts'
import {
  describeReleaseChanges,
  describeReleaseFiles,
  describeReleaseState,
  describeRollbackChange,
} from '../../../model/releases/text.ts'
import type { RollbackInput, WireRollback } from '../../../wire/deploys.ts'
import type { WireApp } from '../../../wire/objects.ts'
import type { WireDeployRecord } from '../../../wire/versions.ts'
import { sendChange } from '../../changes.ts'
import { prepareAppCheck } from '../../checks/app-check.ts'
import { adviseOnRestore } from '../../checks/restore-advice.ts'
import { isInteractive, requireWord } from '../../consent/confirm.ts'
import { followRollouts } from '../../outcome/rollouts.ts'
import { showStartsDuring } from '../../outcome/waiting-starts.ts'
import { formatTable } from '../../output/table.ts'
import { printable } from '../../output/terminal-text.ts'
import type { Session } from '../../session.ts'
import { withDeployLock } from '../lock.ts'
import { watchSyncedFiles } from '../report/synced-files.ts'
import { restoreCommandOf } from '../report/undo.ts'

const heading = ['RELEASE', 'SAVED', 'AUTHOR', 'COMMIT', 'CHANGED', 'FILES', 'SNAPSHOTS']
const rollbackRoute = 'POST /fnd/v1/apps/:app_id/rollback'

export async function listReleases(session: Session, app: WireApp): Promise<void> {
  const { items } = await session.client.request('GET /fnd/v1/apps/:app_id/deploys', {
    app_id: app.id,
  })
  const empty = `${app.name} has no release; for the versions of services, run: fnd versions`
  await session.print(items, () =>
    items.length > 0 ? formatTable(heading, items.map(rowOf)) : empty,
  )
}

function rowOf(one: WireDeployRecord): string[] {
  const state = describeReleaseState(one)
  return [
    `${one.number}${state ? ` (${state})` : ''}`,
    one.created_at.replace(/\.\d+/, ''),
    one.author || '-',
    one.commit?.replace(/^(.{7})[\da-f]*/, '$1') ?? '-',
    printable(describeReleaseChanges(one)),
    printable(describeReleaseFiles(one)) || '-',
    one.snapshots.map(({ volume, number }) => `${volume} ${number}`).join(', ') || '-',
  ]
}

export async function rollBackApp(session: Session, app: WireApp, to?: number): Promise<void> {
  const wanted = to === undefined ? {} : { to }
  const result = await withDeployLock(session, app.name, () => planAndUndo(session, app, wanted))
  await session.print(result, () => describeResult(session, app, result))
}

/** Goes back to before the deploy that holds the lock, and describes the result. */
export async function undoOwnDeploy(
  session: Session,
  app: WireApp,
  deploy: number,
): Promise<string> {
  return describeResult(session, app, await planAndUndo(session, app, { deploy, alone: true }))
}

async function planAndUndo(
  session: Session,
  app: WireApp,
  wanted: RollbackInput,
): Promise<WireRollback> {
  const { client, terminal } = session
  const send = async (body: RollbackInput): Promise<WireRollback> =>
    client.read(await client.open(rollbackRoute, { app_id: app.id, body }))
  const plan = await send({ ...wanted, dry_run: true })
  const { deploy, to, next } = plan
  if (wanted.to !== undefined && to === undefined)
    throw new CliError('failed', 'this server is too old for --to, so nothing was changed', {
      hint: 'upgrade it, or repeat the rollback without that flag',
    })
  const { items } = await client.request('GET /fnd/v1/apps/:app_id/deploys', { app_id: app.id })
  if (deploy.number === 0) {
    if (await overridesFailure(session, app.name, deploy, next !== null))
      return planAndUndo(session, app, { deploy: next ?? 0 })
    const failed = items.slice(0, 1).filter(one => one.incomplete && one.snapshots.length > 0)
    if (failed.length > 0) terminal.note(describeData(app.name, failed))
    return send({ deploy: 0 })
  }
  const target = items.find(({ number }) => number === to)
  if (hasChanges(plan) && target !== undefined)
    terminal.note(printable(`rolling ${app.name} back to release ${to}${describeOrigin(target)}`))
  for (const change of plan.changes) terminal.note(printable(`  ${describeRollbackChange(change)}`))
  await confirmRollback(session, plan.warnings)
  const first = to ?? (plan.failed_tries.at(-1) ?? deploy).number - 1
  const undone = items.filter(one => one.number > first && one.undone_by === null)
  const body = { ...wanted, deploy: deploy.number }
  return showStartsDuring(session, app.name, undo(session, app, body, undone))
}

type Origin = Pick<WireDeployRecord, 'author' | 'created_at'>

function describeOrigin({ author, created_at }: Origin): string {
  return author === '' ? '' : `, by ${author} at ${created_at.replace(/\.\d+/, '')}`
}

/**
 * For a rollback after a deploy that has failed without a change. In `fnd deploy || fnd rollback`
 * it would undo a good release, so it goes on only if the user says so on a terminal.
 */
export async function overridesFailure(
  { terminal, flags }: Session,
  path: string,
  deploy: Origin,
  canGoBack = true,
): Promise<boolean> {
  const fact = `a deploy${describeOrigin(deploy)} has failed or is still running, and has not changed ${path}`
  const asks = canGoBack && !flags.yes && isInteractive(terminal)
  const named = path.includes('/') ? 'a version' : 'a release with --to'
  const consequence = asks
    ? 'this rollback would therefore undo the change before that deploy'
    : `this rollback therefore changes nothing; to go back anyway, repeat it or name ${named}`
  terminal.note(printable(fact))
  terminal.note(consequence)
  if (asks) await requireWord('rollback')
  else terminal.note('in a pipeline, use: fnd deploy --rollback-on-failure')
  return asks
}

/** Prints the warnings. On a terminal, throws `CliError` unless the user accepts them. */
export async function confirmRollback(
  { terminal, flags }: Session,
  warnings: readonly string[],
): Promise<void> {
  for (const warning of warnings) terminal.note(printable(warning))
  if (warnings.length > 0 && !flags.yes && isInteractive(terminal)) await requireWord('rollback')
}

async function undo(
  session: Session,
  app: WireApp,
  body: RollbackInput,
  undone: readonly WireDeployRecord[],
): Promise<WireRollback> {
  await using _ = await watchSyncedFiles(session, app.name)
  const checkApp = await prepareAppCheck(session, app.id)
  const input = { app_id: app.id, body }
  const { response, rollouts, changed } = await sendChange(session, rollbackRoute, input)
  const result = await session.client.read(response)
  // The note comes first, because the former code may not start until its data is back too.
  session.terminal.note(describeData(app.name, undone))
  try {
    await followRollouts(session, rollouts)
    await checkApp(changed, 'running')
  } catch (error) {
    const canRestore = undone.some(one => one.snapshots.length > 0)
    const advice = canRestore && (await adviseOnRestore(session, app, error))
    const cure = advice ? `; ${advice}` : ''
    session.terminal.note(`the rollback is stored, so another one would go further back${cure}`)
    throw error
  }
  return result
}

/** `undone` begins with the newest. */
function describeData(app: string, undone: readonly WireDeployRecord[]): string {
  const first = undone.findLast(one => one.snapshots.length > 0)
  const deploy = first?.incomplete ? 'the failed deploy' : `release ${first?.number}`
  const restore =
    first && `; to take all volumes back to before ${deploy}: ${restoreCommandOf(app, first)}`
  const { failed_snapshots: snapshots } =
    undone.findLast(one => one.failed_snapshots?.length && one.number <= (first ?? one).number) ??
    {}
  const earlier =
    snapshots &&
    '\nan earlier deploy has failed, and may have changed data too; to go back to before it: ' +
      restoreCommandOf(app, { kind: 'unfinished', number: 0, snapshots })
  return `a rollback leaves data as it is${restore ?? ''}${earlier ?? ''}`
}

function hasChanges({ changes }: WireRollback): boolean {
  return changes.some(({ action }) => action !== 'keep')
}

function describeResult({ flags }: Session, { name }: WireApp, result: WireRollback): string {
  const { to } = result
  if (!hasChanges(result))
    return typeof to === 'number'
      ? `${name} is already at release ${to}`
      : `${name} was not changed`
  const target = typeof to === 'number' ? ` to release ${to}` : ''
  return `${flags.wait === false ? 'rolling' : 'rolled'} back ${name}${target}`
}
